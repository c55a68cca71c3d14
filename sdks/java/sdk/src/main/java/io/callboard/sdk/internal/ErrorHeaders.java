package io.callboard.sdk.internal;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.internal.json.ExactJson;
import io.grpc.Metadata;
import java.net.http.HttpHeaders;
import java.util.Base64;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.Stream;

/** Converts the HTTP headers and the gRPC metadata in an exception to and from JSON. */
final class ErrorHeaders {
  private static final TypeReference<Map<String, List<String>>> VALUES_BY_NAME = new TypeReference<>() {};

  private ErrorHeaders() {}

  /** Compares a name, because a runtime may lack the module java.net.http. */
  static boolean supports(Class<?> type) {
    return type == Metadata.class || type.getName().equals("java.net.http.HttpHeaders");
  }

  static JsonNode encode(Object headers) {
    if (!(headers instanceof Metadata metadata)) {
      return ExactJson.MAPPER.valueToTree(((HttpHeaders) headers).map());
    }
    ObjectNode encoded = ExactJson.MAPPER.createObjectNode();
    for (String name : metadata.keys()) {
      ArrayNode values = encoded.putArray(name);
      if (name.endsWith(Metadata.BINARY_HEADER_SUFFIX)) {
        metadata.getAll(Metadata.Key.of(name, Metadata.BINARY_BYTE_MARSHALLER)).forEach(it -> values.add(Base64.getEncoder().encodeToString(it)));
      } else {
        metadata.getAll(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER)).forEach(values::add);
      }
    }
    return encoded;
  }

  static Object decode(Class<?> type, JsonNode encoded) {
    Map<String, List<String>> headers = ExactJson.MAPPER.convertValue(encoded, VALUES_BY_NAME);
    if (type != Metadata.class) {
      return HttpHeaders.of(headers, (name, value) -> true);
    }
    Metadata metadata = new Metadata();
    headers.forEach((name, values) -> values.forEach(value -> {
      if (name.endsWith(Metadata.BINARY_HEADER_SUFFIX)) {
        metadata.put(Metadata.Key.of(name, Metadata.BINARY_BYTE_MARSHALLER), Base64.getDecoder().decode(value));
      } else {
        metadata.put(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER), value);
      }
    }));
    return metadata;
  }

  /** Tries other spellings of the keys, because an unmodifiable view hides the map's comparator. */
  static boolean ignoresCase(Map<?, ?> map) {
    Set<?> exact = new HashSet<>(map.keySet());
    return exact.stream()
        .flatMap(key -> key instanceof String name ? Stream.of(name.toUpperCase(Locale.ROOT), name.toLowerCase(Locale.ROOT)) : Stream.empty())
        .anyMatch(name -> !exact.contains(name) && map.containsKey(name));
  }

  static Map<String, Object> ignoringCase(Map<?, ?> map) {
    Map<String, Object> copy = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
    map.forEach((name, value) -> copy.put((String) name, value));
    return copy;
  }
}
