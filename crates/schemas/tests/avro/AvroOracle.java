import java.io.*;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;

/** Answers the requests of java_oracle.rs with Java's Avro library. A request or a response is a line of tab-separated parts. */
public class AvroOracle {
    static final HexFormat HEX = HexFormat.of();
    static final Random RANDOM = new Random(1);
    static Schema writer;
    static byte[] written;

    public static void main(String[] arguments) throws IOException {
        GenericData.get().setFastReaderEnabled(false);
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(new FileOutputStream(FileDescriptor.out), true, StandardCharsets.UTF_8);
        for (String line; (line = in.readLine()) != null; ) {
            String[] parts = line.split("\t", -1);
            out.println(switch (parts[0]) {
                case "print" -> print(parts[1], parts[2]);
                case "compare" -> compare(parse(parts[1], parts[2]), parse(parts[1], parts[3]));
                case "write" -> write(parse(parts[1], parts[2]));
                case "read" -> read(DecoderFactory.get().binaryDecoder(HEX.parseHex(parts[1]), null));
                case "read-json" -> read(DecoderFactory.get().jsonDecoder(writer, parts[1]));
                default -> throw new IllegalArgumentException(line);
            });
        }
    }

    static Schema parse(String referenced, String text) {
        var parser = new Schema.Parser();
        parser.parse(referenced);
        return parser.parse(text);
    }

    /** Returns the text with the referenced type by name, and with it written out. */
    static String print(String referenced, String text) {
        try {
            Schema schema = parse(referenced, text);
            return schema.toString(List.of(new Schema.Parser().parse(referenced)), false) + "\t" + schema;
        } catch (AvroRuntimeException | NumberFormatException refusal) {
            return "invalid\t" + refusal;
        }
    }

    /** Returns a rule and a path for each finding. */
    static String compare(Schema reader, Schema writer) {
        try {
            var found = new StringJoiner("\t");
            for (var it : SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities()) {
                found.add(it.getType() + " " + it.getLocation());
            }
            return found.toString();
        } catch (AvroRuntimeException exception) {
            if (!exception.getMessage().contains("matches multiple fields")) throw exception;
            return "AMBIGUOUS_FIELD_ALIAS /";
        }
    }

    /** Returns a random record in the binary encoding, half of the time with sized blocks, and in the JSON encoding. */
    static String write(Schema schema) throws IOException {
        writer = schema;
        Object datum = random(schema, 0);
        written = encode(datum, out -> EncoderFactory.get().binaryEncoder(out, null));
        byte[] blocks = encode(datum, out -> EncoderFactory.get().blockingBinaryEncoder(out, null));
        byte[] json = encode(datum, out -> EncoderFactory.get().jsonEncoder(schema, out));
        return HEX.formatHex(RANDOM.nextBoolean() ? written : blocks) + "\t" + new String(json, StandardCharsets.UTF_8);
    }

    /** Returns whether the record is the one that was written last. */
    static String read(Decoder decoder) {
        var reader = new GenericDatumReader<Object>(writer) {
            @Override
            protected Object newMap(Object old, int size) {
                return new LinkedHashMap<>();
            }
        };
        try {
            Object datum = reader.read(null, decoder);
            boolean isEqual = Arrays.equals(written, encode(datum, out -> EncoderFactory.get().binaryEncoder(out, null)));
            return isEqual ? "equal" : "different: " + datum;
        } catch (IOException | RuntimeException exception) {
            return exception.toString();
        }
    }

    interface Encoding {
        Encoder to(OutputStream out) throws IOException;
    }

    static byte[] encode(Object datum, Encoding encoding) throws IOException {
        var out = new ByteArrayOutputStream();
        Encoder encoder = encoding.to(out);
        new GenericDatumWriter<>(writer).write(datum, encoder);
        encoder.flush();
        return out.toByteArray();
    }

    /** Deep down it takes the first branch of each union, which is never the recursive one. */
    static Object random(Schema schema, int depth) {
        long number = RANDOM.nextLong() >> RANDOM.nextInt(64);
        double[] doubles = {Double.NaN, Double.NEGATIVE_INFINITY, -0.0, number, Double.longBitsToDouble(number >>> 2), 0.1};
        int count = depth > 5 ? 0 : RANDOM.nextInt(3);
        switch (schema.getType()) {
            case BOOLEAN: return RANDOM.nextBoolean();
            case INT: return (int) number;
            case LONG: return number;
            case FLOAT: return (float) doubles[RANDOM.nextInt(doubles.length)];
            case DOUBLE: return doubles[RANDOM.nextInt(doubles.length)];
            case STRING: return pick(List.of("", "NaN", "X", "YQ==", "2020-01-01", "\"\\\n\u0001\u00e9\ud83d\ude00"));
            case BYTES: return ByteBuffer.wrap(BigInteger.valueOf(number).pow(1 + count).toByteArray());
            case ENUM: return new GenericData.EnumSymbol(schema, pick(schema.getEnumSymbols()));
            case UNION: return random(depth > 5 ? schema.getTypes().get(0) : pick(schema.getTypes()), depth);
            case FIXED:
                byte[] bytes = new byte[schema.getFixedSize()];
                RANDOM.nextBytes(bytes);
                if (count > 0) Arrays.fill(bytes, 0, bytes.length - 1, (byte) (1 - count));
                return new GenericData.Fixed(schema, bytes);
            case ARRAY:
                var items = new ArrayList<>();
                while (items.size() < count) items.add(random(schema.getElementType(), depth + 1));
                return items;
            case MAP:
                var map = new LinkedHashMap<String, Object>();
                while (map.size() < count) map.put(pick(List.of("f0", "string", "double", "bytes")), random(schema.getValueType(), depth + 1));
                return map;
            case RECORD:
                var record = new GenericData.Record(schema);
                for (var field : schema.getFields()) record.put(field.pos(), random(field.schema(), depth + 1));
                return record;
            default: return null;
        }
    }

    static <T> T pick(List<T> options) {
        return options.get(RANDOM.nextInt(options.size()));
    }
}
