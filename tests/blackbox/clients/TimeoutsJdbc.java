// Connects as docs/connect.md describes, then runs one statement from standard input. TimeoutsJdbc URL [ATTEMPTS]
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;

public class TimeoutsJdbc {
    static Connection connect(String url, int attempts) throws SQLException {
        for (int attempt = 1;; attempt++) {
            try {
                return DriverManager.getConnection(url, null, System.getenv("PGPASSWORD"));
            } catch (SQLException error) {
                if (attempt == attempts) throw error;
                System.out.println("attempt " + attempt + ": " + error.getMessage());
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        try (Connection connection = connect(arguments[0], arguments.length > 1 ? Integer.parseInt(arguments[1]) : 1)) {
            System.out.println("connected");
            connection.createStatement().execute(new String(System.in.readAllBytes()));
        }
    }
}
