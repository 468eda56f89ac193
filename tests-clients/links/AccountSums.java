import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * {@code AccountSums BOOTSTRAP STATE_DIR} is the application of Kafka Streams in {@code standby.py}. It runs until its input ends.
 *
 * <p>The values of {@code amounts} are {@code ACCOUNT:AMOUNT}. They pass a repartition topic and a store in RocksDB, and each leaves
 * a record in {@code sums} with its account as the key, and the value {@code COUNT:SUM}.
 */
public final class AccountSums {
    public static void main(String[] arguments) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("amounts")
            .groupBy((key, value) -> value.split(":")[0])
            .aggregate(() -> "0:0", (account, value, total) -> add(total, Long.parseLong(value.split(":")[1])), Materialized.as("totals"))
            .toStream()
            .to("sums");

        Properties settings = new Properties();
        settings.putAll(Map.of(
            StreamsConfig.APPLICATION_ID_CONFIG, "accounts",
            StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, arguments[0],
            StreamsConfig.STATE_DIR_CONFIG, arguments[1],
            StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2,
            StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class,
            StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class,
            // Without a cache every sum leaves the application, so the check notices missing and repeated ones.
            StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0,
            // The link must keep the repartitioned records that its copied offsets still need.
            StreamsConfig.REPARTITION_PURGE_INTERVAL_MS_CONFIG, 500));

        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
        System.in.readAllBytes();
        streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
    }

    private static String add(String total, long amount) {
        String[] countAndSum = total.split(":");
        return (Long.parseLong(countAndSum[0]) + 1) + ":" + (Long.parseLong(countAndSum[1]) + amount);
    }
}
