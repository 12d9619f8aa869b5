import com.bakdata.kafka.LargeMessageDeserializer;
import com.bakdata.kafka.LargeMessageSerializer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes and reads bodies with bakdata's large-message-serde. Prints the seconds for both.
 *
 * <pre>java -cp 'JARS/*' BakdataBench.java BROKERS TOPIC ENDPOINT BUCKET FOLDER</pre>
 *
 * FOLDER has one file for each body. The S3 client takes its credentials from the environment.
 */
public class BakdataBench {
    public static void main(String[] args) throws Exception {
        List<Path> files;
        try (var found = Files.list(Path.of(args[4]))) {
            files = found.sorted().toList();
        }
        Map<String, Object> settings = new HashMap<>();
        settings.put("bootstrap.servers", args[0]);
        settings.put("key.serializer", StringSerializer.class);
        settings.put("key.deserializer", StringDeserializer.class);
        settings.put("value.serializer", LargeMessageSerializer.class);
        settings.put("value.deserializer", LargeMessageDeserializer.class);
        settings.put("large.message.value.serde", Serdes.ByteArraySerde.class);
        settings.put("large.message.base.path", "s3://" + args[3] + "/bakdata/");
        settings.put("large.message.max.byte.size", 0);
        settings.put("large.message.s3.endpoint", args[2]);
        settings.put("large.message.s3.path.style.access", true);
        settings.put("group.id", "bakdata");
        settings.put("auto.offset.reset", "earliest");
        // Each record becomes a body of a megabyte in memory.
        settings.put("max.poll.records", 50);

        long start = System.nanoTime();
        try (KafkaProducer<String, byte[]> producer = new KafkaProducer<>(settings)) {
            for (Path file : files) {
                producer.send(new ProducerRecord<>(args[1], file.toString(), Files.readAllBytes(file)));
            }
        }
        double written = (System.nanoTime() - start) / 1e9;

        int count = 0;
        start = System.nanoTime();
        try (KafkaConsumer<String, byte[]> consumer = new KafkaConsumer<>(settings)) {
            consumer.subscribe(List.of(args[1]));
            while (count < files.size()) {
                var records = consumer.poll(Duration.ofMillis(100));
                for (var record : records) {
                    count += record.value().length > 0 ? 1 : 0;
                }
            }
        }
        System.out.printf("%.3f %.3f%n", written, (System.nanoTime() - start) / 1e9);
    }
}
