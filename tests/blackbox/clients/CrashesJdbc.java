// Executes the requests of crash_clients.py, which describes the protocol. CrashesJdbc PORT URL...
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Scanner;

public class CrashesJdbc {
    static String execute(Connection connection, String sql, String parameter) throws SQLException {
        switch (sql) {
            case "begin" -> connection.setAutoCommit(false);
            case "commit" -> connection.commit();
            case "rollback" -> connection.rollback();
            default -> {
                try (PreparedStatement statement = connection.prepareStatement(sql.replace("$1", "?"))) {
                    if (!parameter.isEmpty()) statement.setInt(1, Integer.parseInt(parameter));
                    if (!statement.execute()) return statement.getUpdateCount() + "\t";
                    var values = new ArrayList<String>();
                    for (ResultSet rows = statement.getResultSet(); rows.next(); ) values.add(rows.getString(1));
                    return values.size() + "\t" + String.join(",", values);
                }
            }
        }
        return "0\t";
    }

    static void serve(Connection connection, Socket control) {
        try (Scanner lines = new Scanner(control.getInputStream())) {
            while (lines.hasNextLine()) {
                String[] request = lines.nextLine().split("\t", -1);
                String response;
                try {
                    response = "00000\t" + execute(connection, request[0], request[1]);
                } catch (SQLException error) {
                    response = error.getSQLState() + "\t0\t" + error.getMessage();
                }
                control.getOutputStream().write((response.replace('\n', ' ') + "\n").getBytes());
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    public static void main(String[] arguments) throws Exception {
        for (int i = 1; i < arguments.length; i++) {
            Connection connection = DriverManager.getConnection(arguments[i], null, System.getenv("PGPASSWORD"));
            Socket control = new Socket("127.0.0.1", Integer.parseInt(arguments[0]));
            new Thread(() -> serve(connection, control)).start();
        }
    }
}
