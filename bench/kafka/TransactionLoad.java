import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Sends records of 1 KiB in transactions. Its arguments are the server, the topic, how long each transaction sends (0 for one record), and
 * the seconds to measure, which follow a warm-up of the same length. Prints its results as JSON.
 */
public class TransactionLoad {
  public static void main(String[] args) {
    long intervalNs = Long.parseLong(args[2]) * 1_000_000;
    long durationNs = Long.parseLong(args[3]) * 1_000_000_000;
    // With the default of 32 MiB, sending what the producer has buffered would take many times the interval.
    Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "transactional.id", args[1], "buffer.memory", 1 << 20);
    try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      producer.initTransactions();
      run(producer, args[1], intervalNs, durationNs);
      System.out.println(run(producer, args[1], intervalNs, durationNs));
    }
  }

  private static String run(KafkaProducer<byte[], byte[]> producer, String topic, long intervalNs, long durationNs) {
    byte[] value = new byte[1024];
    new java.util.Random(1).nextBytes(value);
    List<Long> commitsNs = new ArrayList<>();
    long records = 0;
    long startNs = System.nanoTime();
    while (System.nanoTime() - startNs < durationNs) {
      long beginNs = System.nanoTime();
      producer.beginTransaction();
      do {
        producer.send(new ProducerRecord<>(topic, value));
        records++;
      } while (System.nanoTime() - beginNs < intervalNs);
      producer.flush();
      long commitNs = System.nanoTime();
      producer.commitTransaction();
      commitsNs.add(System.nanoTime() - commitNs);
    }
    double seconds = (System.nanoTime() - startNs) / 1e9;
    Collections.sort(commitsNs);
    return "{\"recordsPerSec\":" + records / seconds + ",\"commitMs\":" + commitsNs.get(commitsNs.size() / 2) / 1e6 + "}";
  }
}
