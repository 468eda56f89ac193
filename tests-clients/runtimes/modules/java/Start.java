import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image by one class of Testcontainers for Java, prints its address, and stops it when stdin is closed. */
public class Start {
    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        DockerImageName image = DockerImageName.parse(arguments[1]);
        DockerImageName confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        switch (arguments[0]) {
            case "kafka.KafkaContainer" ->
                serve(new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka")), KafkaContainer::getBootstrapServers);
            case "kafka.ConfluentKafkaContainer" ->
                serve(new ConfluentKafkaContainer(confluent), ConfluentKafkaContainer::getBootstrapServers);
            case "containers.KafkaContainer" ->
                serve(new org.testcontainers.containers.KafkaContainer(confluent), container -> container.getBootstrapServers());
            default -> throw new IllegalArgumentException("there is no class " + arguments[0]);
        }
    }

    static <T extends GenericContainer<?>> void serve(T container, java.util.function.Function<T, String> address) throws Exception {
        try (container) {
            container.start();
            System.out.println("bootstrap.servers=" + address.apply(container));
            System.in.readAllBytes();
        }
    }
}
