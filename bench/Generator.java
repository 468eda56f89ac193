import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;

/** Runs one of Kafka's tools for each line of input, so that the tools run in a warm JVM. Tabs separate the arguments. */
public class Generator {
    public static void main(String[] unused) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split("\t");
            Object arguments = Arrays.copyOfRange(words, 1, words.length);
            Class.forName("org.apache.kafka.tools." + words[0]).getMethod("main", String[].class).invoke(null, arguments);
            System.out.println("the tool has ended");
        }
    }
}
