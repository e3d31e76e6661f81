import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/**
 * A producer and a member of one group in each of three zones, where node N is in zone-N. Prints "measuring" after the warm-up, and
 * then its figures as JSON. Bytes are those of the records' values, by the node that leads their partition.
 *
 * Arguments: bootstrap address, topic, file of events, records per second, seconds, linger.ms.
 */
public class ZoneLoad {
  static final int ZONES = 3;
  static final long WARM_UP_MS = 5000;
  static final Queue<Long> latencies = new ConcurrentLinkedQueue<>();
  /** Within a zone, and across zones. */
  static final AtomicLongArray produced = new AtomicLongArray(2), consumed = new AtomicLongArray(2);
  static final AtomicIntegerArray assigned = new AtomicIntegerArray(ZONES + 1);
  static volatile boolean isMeasuring = false;

  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
    var events = Files.readAllLines(Path.of(args[2])).stream().map(String::getBytes).toList();
    for (int node = 1; node <= ZONES; node++) {
      int zone = node;
      Map<String, Object> config = Map.of(
          "bootstrap.servers", args[0], "client.rack", "zone-" + zone, "enable.metrics.push", false,
          "group.id", args[1], "compression.type", "lz4", "partitioner.rack.aware", true, "linger.ms", args[5]);
      var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
      var partitions = producer.partitionsFor(args[1]);
      int[] crosses = new int[partitions.size()];
      for (var partition : partitions) crosses[partition.partition()] = partition.leader().id() == zone ? 0 : 1;
      new Thread(() -> produce(producer, args[1], events, Double.parseDouble(args[3]) / ZONES, crosses)).start();
      new Thread(() -> consume(config, args[1], zone, crosses)).start();
    }
    Thread.sleep(WARM_UP_MS);
    for (int zone = 1; zone <= ZONES; zone++) while (assigned.get(zone) == 0) Thread.sleep(100);
    System.out.println("measuring");
    isMeasuring = true;
    Thread.sleep(1000 * Long.parseLong(args[4]));
    isMeasuring = false;
    long[] sorted = latencies.stream().mapToLong(Long::longValue).sorted().toArray();
    System.out.printf(
        "{\"records\":%s,\"p50Ms\":%s,\"p99Ms\":%s,\"produced\":%s,\"consumed\":%s}%n",
        sorted.length, sorted[sorted.length / 2] / 1e6, sorted[(int) (sorted.length * 0.99)] / 1e6, produced, consumed);
    Runtime.getRuntime().halt(0);
  }

  static void produce(Producer<byte[], byte[]> producer, String topic, List<byte[]> events, double rate, int[] crosses) {
    double dueNanos = System.nanoTime();
    for (int count = 0; ; count++) {
      // A slow warm-up leaves no backlog for the measurement.
      dueNanos = Math.max(dueNanos + 1e9 / rate, isMeasuring ? 0 : System.nanoTime() - 1e7);
      while (System.nanoTime() < dueNanos) java.util.concurrent.locks.LockSupport.parkNanos(1_000_000);
      long sentNanos = System.nanoTime();
      producer.send(new ProducerRecord<>(topic, events.get(count % events.size())), (result, error) -> {
        if (error != null) fail(error);
        if (!isMeasuring) return;
        latencies.add(System.nanoTime() - sentNanos);
        produced.addAndGet(crosses[result.partition()], result.serializedValueSize());
      });
    }
  }

  static void consume(Map<String, Object> config, String topic, int zone, int[] crosses) {
    var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.subscribe(List.of(topic));
    while (true) {
      for (var record : consumer.poll(Duration.ofMillis(500))) {
        if (isMeasuring) consumed.addAndGet(crosses[record.partition()], record.serializedValueSize());
      }
      assigned.set(zone, consumer.assignment().size());
    }
  }

  static void fail(Throwable error) {
    error.printStackTrace();
    Runtime.getRuntime().halt(1);
  }
}
