// Connects as docs/connect.md describes, then runs one statement from standard input. TimeoutsJdbc URL
import java.sql.Connection;
import java.sql.DriverManager;

public class TimeoutsJdbc {
    public static void main(String[] arguments) throws Exception {
        try (Connection connection = DriverManager.getConnection(arguments[0], null, System.getenv("PGPASSWORD"))) {
            System.out.println("connected");
            connection.createStatement().execute(new String(System.in.readAllBytes()));
        }
    }
}
