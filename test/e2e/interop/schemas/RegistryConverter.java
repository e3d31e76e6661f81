import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.storage.Converter;

/** Stands in for Confluent's Avro converter. Apicurio maps Connect's types to Avro, and this registers the schema and adds the frame. */
public class RegistryConverter implements Converter {
  private final AvroData avro = new AvroData(10);
  private final ObjectMapper json = new ObjectMapper();
  private final Map<Schema, Integer> ids = new HashMap<>();
  private String subjectUrl;

  public void configure(Map<String, ?> configs, boolean isKey) {
    subjectUrl = configs.get("schema.registry.url") + "/subjects/%s-" + (isKey ? "key" : "value") + "/versions";
  }

  public byte[] fromConnectData(String topic, Schema schema, Object value) {
    if (value == null) return null;
    var record = (GenericRecord) avro.fromConnectData(schema, value);
    var bytes = new ByteArrayOutputStream();
    try {
      if (!ids.containsKey(schema)) ids.put(schema, register(topic, record.getSchema().toString()));
      bytes.write(ByteBuffer.allocate(5).putInt(1, ids.get(schema)).array());
      new GenericDatumWriter<>(record.getSchema()).write(record, EncoderFactory.get().directBinaryEncoder(bytes, null));
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
    return bytes.toByteArray();
  }

  private int register(String topic, String schema) throws IOException {
    var request = URI.create(subjectUrl.formatted(topic)).toURL().openConnection();
    request.setDoOutput(true);
    request.setRequestProperty("content-type", "application/json");
    json.writeValue(request.getOutputStream(), Map.of("schema", schema));
    return json.readTree(request.getInputStream()).get("id").asInt();
  }

  public SchemaAndValue toConnectData(String topic, byte[] value) {
    throw new UnsupportedOperationException("this converter is only for sources");
  }
}
