import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.*;
import com.fasterxml.jackson.core.JsonParser;
import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.util.*;
import net.jpountz.lz4.LZ4FrameOutputStream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.requests.RequestUtils;
import org.xerial.snappy.Snappy;

/**
 * Prints the golden fixture as JSON. Each argument is `Name:minVersion:maxVersion`. The values come from the jar's own message
 * definitions and the bytes from its serializers, so neither depends on the code under test.
 */
public class GoldenBytes {
  static final ObjectMapper JSON = new ObjectMapper().enable(JsonParser.Feature.ALLOW_COMMENTS);
  static final JsonNodeFactory NODES = JsonNodeFactory.instance;
  static final long[] LONGS = {5_000_000_000L, -2, Long.MAX_VALUE, (1L << 53) - 1, Long.MIN_VALUE, (1L << 53) + 1, -5_000_000_000L};
  static final long TIME = 1_700_000_000_000L;
  static int counter;

  public static void main(String[] args) throws Exception {
    ObjectNode fixture = NODES.objectNode();
    ArrayNode messages = fixture.putArray("messages");
    for (String arg : args) {
      String[] parts = arg.split(":");
      for (short version = Short.parseShort(parts[1]); version <= Short.parseShort(parts[2]); version++) {
        for (String variant : List.of("full", "nulls", "defaults")) addMessage(messages, parts[0], version, variant);
      }
    }
    ObjectNode errors = fixture.putObject("errors");
    for (Errors error : Errors.values()) errors.put(error.name(), error.code());
    addBatches(fixture.putObject("batches"));
    addCompressed(fixture.putObject("compressed"));
    System.out.println(JSON.writeValueAsString(fixture));
  }

  static void addMessage(ArrayNode messages, String name, short version, String variant) throws Exception {
    JsonNode definition = JSON.readTree(Errors.class.getResourceAsStream("/common/message/" + name + ".json"));
    for (JsonNode common : definition.path("commonStructs")) {
      inline(definition.get("fields"), common);
      inline(definition.get("commonStructs"), common);
    }
    String dataClass = "org.apache.kafka.common.message." + name + (definition.has("apiKey") ? "Data" : "");
    counter = version;
    ObjectNode value = NODES.objectNode();
    Message message = (Message) Class.forName(dataClass).getConstructor().newInstance();
    if (!variant.equals("defaults")) {
      value = struct(definition.get("fields"), version, variant.equals("nulls"));
      message = (Message) Class.forName(dataClass + "JsonConverter").getMethod("read", JsonNode.class, short.class).invoke(null, value, version);
    }
    ByteBuffer bytes;
    if (definition.has("apiKey")) {
      ApiKeys api = ApiKeys.forId(definition.get("apiKey").asInt());
      RequestHeaderData request = new RequestHeaderData().setRequestApiKey(api.id).setRequestApiVersion(version).setCorrelationId(7);
      bytes = name.endsWith("Request")
          ? RequestUtils.serialize(request.setClientId(variant.equals("nulls") ? null : "java"), api.requestHeaderVersion(version), message, version)
          : RequestUtils.serialize(new ResponseHeaderData().setCorrelationId(7), api.responseHeaderVersion(version), message, version);
    } else {
      bytes = MessageUtil.toVersionPrefixedByteBuffer(version, message);
    }
    messages.addObject().put("name", name).put("version", version).put("variant", variant).put("hex", hex(bytes)).set("value", typed(value));
  }

  /** A field may name a struct that is defined at the end of its message. */
  static void inline(JsonNode fields, JsonNode common) {
    for (JsonNode field : fields) {
      if (field.has("fields")) inline(field.get("fields"), common);
      else if (field.get("type").asText().replace("[]", "").equals(common.get("name").asText())) ((ObjectNode) field).set("fields", common.get("fields"));
    }
  }

  /** With `nulls`, nullable fields other than arrays of structs are null, and tagged fields are left out. */
  static ObjectNode struct(JsonNode fields, int version, boolean nulls) {
    ObjectNode struct = NODES.objectNode();
    for (JsonNode field : fields) {
      if (!covers(field.path("versions"), version) || (nulls && field.has("tag"))) continue;
      String name = field.get("name").asText();
      name = Character.toLowerCase(name.charAt(0)) + name.substring(1);
      String type = field.get("type").asText();
      boolean isNullable = covers(field.path("nullableVersions"), version) && !type.equals("records");
      if (nulls && isNullable && (!field.has("fields") || version % 2 == 0)) struct.putNull(name);
      else if (!type.startsWith("[]")) struct.set(name, value(type, field, version, nulls));
      else {
        ArrayNode array = struct.putArray(name);
        for (int i = nulls ? 1 : 2; i > 0; i--) array.add(value(type.substring(2), field, version, nulls));
      }
    }
    return struct;
  }

  static JsonNode value(String type, JsonNode field, int version, boolean nulls) {
    int n = ++counter;
    int sign = n % 3 == 0 ? -1 : 1;
    return switch (type) {
      case "bool" -> NODES.booleanNode(n % 2 == 0);
      case "int8" -> NODES.numberNode(sign * (n % 128));
      case "int16" -> NODES.numberNode(sign * (256 + n));
      case "int32" -> NODES.numberNode(sign * (100_000_000 + n));
      case "int64" -> NODES.numberNode(LONGS[n % LONGS.length]);
      case "uuid" -> NODES.textNode(new Uuid(n, -n).toString());
      case "string" -> NODES.textNode(n % 11 == 0 ? "long".repeat(40) + n : "\u00e9" + n);
      case "bytes", "records" -> NODES.binaryNode(new byte[] {0, (byte) n, -1});
      default -> struct(field.get("fields"), version, nulls);
    };
  }

  static boolean covers(JsonNode range, int version) {
    String text = range.asText("none");
    if (text.equals("none") || text.isEmpty()) return false;
    String[] ends = text.replace("+", "-32767").split("-");
    return version >= Integer.parseInt(ends[0]) && version <= Integer.parseInt(ends[ends.length - 1]);
  }

  /** Marks the values that JSON cannot carry. */
  static JsonNode typed(JsonNode node) throws Exception {
    if (node.isBinary()) return NODES.textNode("hex:" + HexFormat.of().formatHex(node.binaryValue()));
    if (node.isLong()) return NODES.textNode("int64:" + node.asLong());
    if (node instanceof ArrayNode array) for (int i = 0; i < array.size(); i++) array.set(i, typed(array.get(i)));
    if (node instanceof ObjectNode object) for (var entry : object.properties()) entry.setValue(typed(entry.getValue()));
    return node;
  }

  /** `golden.ts` describes the same records. */
  static void addBatches(ObjectNode batches) {
    Header[] headers = {
      new RecordHeader("a", new byte[] {0, -1}), new RecordHeader("a", (byte[]) null), new RecordHeader("\u00e9", new byte[0]), new RecordHeader("", "x".repeat(200).getBytes())
    };
    SimpleRecord[] mixed = {
      new SimpleRecord(TIME, "key".getBytes(), "value".getBytes(), headers),
      new SimpleRecord(TIME - 5, (byte[]) null, (byte[]) null),
      new SimpleRecord(TIME + 10_000_000_000L, new byte[0], new byte[0]),
      new SimpleRecord(0, "k".repeat(100).getBytes(), (byte[]) null, headers),
      new SimpleRecord(-1, null, text()),
    };
    SimpleRecord[] plain = new SimpleRecord[300];
    for (int i = 0; i < plain.length; i++) plain[i] = new SimpleRecord(TIME + i, null, "v".repeat(i).getBytes());
    for (String codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
      Compression compression = Compression.of(codec).build();
      batches.put("mixed " + codec, hex(MemoryRecords.withRecords(compression, mixed).buffer()));
      batches.put("plain " + codec, hex(MemoryRecords.withRecords(compression, plain).buffer()));
    }
    batches.put("idempotent", hex(MemoryRecords.withIdempotentRecords(Compression.NONE, Long.MAX_VALUE, (short) 3, 9, mixed[0]).buffer()));
    for (byte magic = 0; magic < 2; magic++) batches.put("magic " + magic, hex(MemoryRecords.withRecords(magic, Compression.NONE, plain[1]).buffer()));
  }

  /** The forms that other clients send. */
  static void addCompressed(ObjectNode compressed) throws Exception {
    compressed.put("snappy raw", hex(ByteBuffer.wrap(Snappy.compress(text()))));
    ByteArrayOutputStream out = new ByteArrayOutputStream();
    try (var lz4 = new LZ4FrameOutputStream(out, LZ4FrameOutputStream.BLOCKSIZE.SIZE_64KB, text().length, LZ4FrameOutputStream.FLG.Bits.BLOCK_INDEPENDENCE,
        LZ4FrameOutputStream.FLG.Bits.BLOCK_CHECKSUM, LZ4FrameOutputStream.FLG.Bits.CONTENT_SIZE, LZ4FrameOutputStream.FLG.Bits.CONTENT_CHECKSUM)) {
      lz4.write(text());
    }
    compressed.put("lz4 with checksums", hex(ByteBuffer.wrap(out.toByteArray())));
  }

  /** Longer than a block of snappy or lz4. */
  static byte[] text() {
    StringBuilder text = new StringBuilder();
    for (int i = 0; i < 7000; i++) text.append("event ").append(i % 97).append(", ");
    return text.toString().getBytes();
  }

  static String hex(ByteBuffer buffer) {
    byte[] bytes = new byte[buffer.remaining()];
    buffer.duplicate().get(bytes);
    return HexFormat.of().formatHex(bytes);
  }
}
