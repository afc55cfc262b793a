import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Savepoint;

/** The application for JDBC. It demarcates transactions in the way of the common transaction managers. */
public class Jdbc {
    static final int ATTEMPTS = 5;
    static final String INSERT = "INSERT INTO entries (key, item) VALUES (?, ?)";
    static Connection connection;

    /** A unit of work, which returns the items that it has written. */
    interface Work {
        String run() throws SQLException;
    }

    static String open() throws SQLException {
        if (connection != null) connection.close();
        // A statement is prepared at its second use, so that short scenarios have both kinds.
        String url = "jdbc:postgresql://%s:%s/%s?sslmode=disable&gssEncMode=disable&prepareThreshold=2";
        url = url.formatted(System.getenv("PGHOST"), System.getenv("PGPORT"), System.getenv("PGDATABASE"));
        connection = DriverManager.getConnection(url, System.getenv("PGUSER"), null);
        return "";
    }

    static String insert(int key, int item) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(INSERT)) {
            statement.setInt(1, key);
            statement.setInt(2, item);
            statement.executeUpdate();
        }
        return " " + item;
    }

    static String insertDuplicate() throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement("INSERT INTO entries (id) VALUES (0)")) {
            statement.executeUpdate();
        }
        return " 2";
    }

    static String insertBatch(int key) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(INSERT)) {
            for (int item = 1; item <= 2; item++) {
                statement.setInt(1, key);
                statement.setInt(2, item);
                statement.addBatch();
            }
            statement.executeBatch();
        }
        return " 1 2";
    }

    static String transaction(Work work) throws SQLException {
        connection.setAutoCommit(false);
        try {
            String items = work.run();
            connection.commit();
            return items;
        } catch (SQLException error) {
            connection.rollback();
            throw error;
        } finally {
            connection.setAutoCommit(true);
        }
    }

    static String subtransaction(Work work) throws SQLException {
        Savepoint savepoint = connection.setSavepoint();
        try {
            String items = work.run();
            connection.releaseSavepoint(savepoint);
            return items;
        } catch (SQLException error) {
            connection.rollback(savepoint);
            throw error;
        }
    }

    static String nested(int key) throws SQLException {
        return transaction(() -> insert(key, 1) + subtransaction(() -> insert(key, 2)) + insert(key, 3));
    }

    static String retry(int key) throws SQLException {
        for (int attempt = 1; ; attempt++) {
            try {
                return nested(key);
            } catch (SQLException error) {
                if (!"40001".equals(error.getSQLState()) || attempt == ATTEMPTS) throw error;
            }
        }
    }

    static String catching(int key, Work innerWork, boolean catchesAll) throws SQLException {
        return transaction(() -> {
            String items = insert(key, 1);
            try {
                return items + subtransaction(innerWork);
            } catch (SQLException error) {
                if (!catchesAll && !"23505".equals(error.getSQLState())) throw error;
                return items;
            }
        });
    }

    static String run(String command, int key) throws SQLException {
        return switch (command) {
            case "open" -> open();
            case "autocommit" -> insert(key, 1);
            case "plain" -> transaction(() -> insert(key, 1) + insert(key, 2));
            case "nested" -> nested(key);
            case "retry" -> retry(key);
            case "duplicate" -> catching(key, Jdbc::insertDuplicate, false);
            case "catch_all" -> catching(key, () -> insert(key, 2), true);
            case "catch_all_duplicate" -> catching(key, Jdbc::insertDuplicate, true);
            case "batch" -> transaction(() -> insertBatch(key));
            case "implicit_batch" -> insertBatch(key);
            default -> throw new IllegalArgumentException(command);
        };
    }

    public static void main(String[] arguments) throws IOException {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            try {
                System.out.println("returned" + run(words[0], Integer.parseInt(words[1])));
            } catch (SQLException error) {
                String state = error.getSQLState() == null ? "-" : error.getSQLState();
                System.out.println("raised " + state + " " + error.getMessage().replace('\n', ' '));
            }
        }
    }
}
