import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Logs in by kafka-clients once for each given case. The cases are a list of flat JSON objects with plain texts. */
public final class Login {
    private static final Pattern OBJECT = Pattern.compile("\\{([^}]*)\\}");
    private static final Pattern PAIR = Pattern.compile("\"([^\"]*)\": \"([^\"]*)\"");

    public static void main(String[] arguments) {
        Matcher objects = OBJECT.matcher(arguments[0]);
        while (objects.find()) {
            Map<String, String> given = new HashMap<>();
            Matcher pairs = PAIR.matcher(objects.group(1));
            while (pairs.find()) {
                given.put(pairs.group(1), pairs.group(2));
            }
            System.out.println(given.get("name") + " " + logIn(given));
        }
    }

    private static String logIn(Map<String, String> given) {
        String mechanism = given.get("mechanism");
        Map<String, Object> common = new HashMap<>(Map.of(
            "bootstrap.servers", given.get("bootstrap"),
            "security.protocol", (mechanism == null ? "" : "SASL_") + (given.containsKey("authority") ? "SSL" : "PLAINTEXT")));
        for (Map.Entry<String, String> store : Map.of("authority", "truststore", "certificate", "keystore").entrySet()) {
            if (given.containsKey(store.getKey())) {
                common.put("ssl." + store.getValue() + ".type", "PEM");
                common.put("ssl." + store.getValue() + ".location", given.get(store.getKey()));
            }
        }
        if (mechanism != null) {
            common.putAll(saslOf(mechanism, given));
        }
        String value = given.get("name");
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(common, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(given.get("topic"), value)).get();
        } catch (Exception error) {
            return error.toString().replace('\n', ' ');
        }
        common.putAll(Map.of("group.id", value, "auto.offset.reset", "earliest"));
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(common, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(given.get("topic")));
            for (int polls = 0; polls < 180; polls++) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(500))) {
                    if (value.equals(record.value())) {
                        return "ok";
                    }
                }
            }
            return "the record did not come back";
        } catch (RuntimeException error) {
            return error.toString().replace('\n', ' ');
        }
    }

    private static Map<String, Object> saslOf(String mechanism, Map<String, String> given) {
        if (mechanism.equals("OAUTHBEARER")) {
            GivenToken.text = given.get("password");
            return Map.of(
                "sasl.mechanism", mechanism,
                "sasl.jaas.config", "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
                "sasl.login.callback.handler.class", GivenToken.class.getName());
        }
        if (mechanism.equals("GSSAPI")) {
            // The password of a Kerberos principal is the path of its keytab.
            return Map.of("sasl.kerberos.service.name", "kafka", "sasl.jaas.config", String.format(
                "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true principal=\"%s\" keyTab=\"%s\";",
                given.get("user"), given.get("password")));
        }
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        return Map.of("sasl.mechanism", mechanism, "sasl.jaas.config", String.format(
            "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";",
            module, given.get("user"), given.get("password")));
    }

    /** Sends the given token without reading it. */
    public static final class GivenToken implements AuthenticateCallbackHandler {
        private static volatile String text;

        @Override
        public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {
        }

        @Override
        public void handle(Callback[] callbacks) {
            for (Callback callback : callbacks) {
                if (callback instanceof OAuthBearerTokenCallback wanted) {
                    wanted.token(new GivenBearer(text, System.currentTimeMillis()));
                }
            }
        }

        @Override
        public void close() {
        }
    }

    private record GivenBearer(String value, Long startTimeMs) implements OAuthBearerToken {
        @Override
        public Set<String> scope() {
            return Set.of();
        }

        @Override
        public long lifetimeMs() {
            return startTimeMs + 300_000;
        }

        @Override
        public String principalName() {
            return "carol";
        }
    }

    private Login() {
    }
}
