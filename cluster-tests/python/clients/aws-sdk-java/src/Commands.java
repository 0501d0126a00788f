import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;

/** What ../../sdks.py asks: a command a line in, its answer a line out. */
final class Commands {
    interface Client {
        Object run(JsonNode asked) throws Exception;
    }

    private Commands() {
    }

    /** Ends the process, with whatever threads an SDK has left. */
    static void answer(Client client) {
        var json = new ObjectMapper();
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var answers = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        try {
            for (var line = commands.readLine(); line != null; line = commands.readLine()) {
                answers.println(json.writeValueAsString(client.run(json.readTree(line))));
            }
        } catch (Exception error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                System.err.println(cause);
            }
            System.exit(1);
        }
        System.exit(0);
    }
}
