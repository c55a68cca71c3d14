package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Preserves JSON fields that this version of the code does not know. It merges three trees:
 *
 * <ul>
 *   <li>{@code stored} is the stored state.
 *   <li>{@code known} is the stored state, decoded and encoded again. It has no unknown fields.
 *   <li>{@code next} is the turn's new state.
 * </ul>
 */
final class UnknownFieldMerger {
  private static final List<String> NAMES = List.of("id", "key", "name");

  private final Set<String> unknown;

  /** Creates a merger for the field names that the deserializer reported as unknown. */
  UnknownFieldMerger(Set<String> unknown) {
    this.unknown = unknown;
  }

  /**
   * Copies the unknown fields into {@code next}, in place. The top-level object never counts as
   * replaced, because it is always the state of the same actor.
   */
  void merge(JsonNode stored, JsonNode known, JsonNode next) {
    if (stored instanceof ObjectNode from && known instanceof ObjectNode seen && next instanceof ObjectNode to) {
      from.properties().forEach(member -> merge(member.getKey(), member.getValue(), seen, to));
    } else if (stored instanceof ArrayNode from && known instanceof ArrayNode seen && next instanceof ArrayNode to) {
      mergeElements(from, seen, to);
    }
  }

  private void merge(String name, JsonNode value, ObjectNode known, ObjectNode next) {
    if (known.has(name)) {
      JsonNode before = known.get(name);
      JsonNode after = next.get(name);
      // If the value was replaced instead of modified, drop its unknown fields. They must not become part of the
      // replacement.
      if (after instanceof ArrayNode || after instanceof ObjectNode && ObjectIdentity.isSameFieldValue(before, after)) {
        merge(value, before, after);
      }
    } else if (unknown.contains(name) && !next.has(name)) {
      next.set(name, value);
    }
  }

  private void mergeElements(ArrayNode stored, ArrayNode known, ArrayNode next) {
    if (stored.size() != known.size() || !hasObjects(known)) {
      return;
    }
    int[] origins = origins(known, next);
    for (int i = 0; i < origins.length; i++) {
      if (origins[i] >= 0 && ObjectIdentity.isSameValue(known.get(origins[i]), next.get(i))) {
        merge(stored.get(origins[i]), known.get(origins[i]), next.get(i));
      }
    }
  }

  static boolean hasObjects(ArrayNode array) {
    for (JsonNode one : array) {
      if (one.isContainerNode()) {
        return true;
      }
    }
    return false;
  }

  /**
   * Returns, for each element of {@code next}, the index of the matching element of {@code known}, or -1 for a new
   * element.
   */
  static int[] origins(ArrayNode known, ArrayNode next) {
    int[] origins = new int[next.size()];
    boolean[] taken = new boolean[known.size()];
    Map<JsonNode, Deque<Integer>> equal = indexes(known, null, taken);
    // First match the elements that are equal. Skip a value whose number of copies has changed, as
    // in [a, a] to [a], because it is unknown which copy was added or removed.
    indexes(next, null, new boolean[next.size()])
        .forEach((element, now) -> equal.computeIfPresent(element, (same, were) -> were.size() == now.size() ? were : null));
    for (int i = 0; i < origins.length; i++) {
      origins[i] = take(equal.get(next.get(i)), taken);
    }
    String name = identifyingField(known);
    Map<JsonNode, Deque<Integer>> named = name == null ? Map.of() : indexes(known, name, taken);
    for (int i = 0; i < origins.length; i++) {
      if (origins[i] < 0 && name != null && next.get(i).has(name)) {
        origins[i] = take(named.get(next.get(i).get(name)), taken);
      } else if (origins[i] < 0 && name == null && known.size() == next.size() && !taken[i]) {
        // The elements have no identifying field and the length is unchanged, so match them by position.
        origins[i] = i;
        taken[i] = true;
      }
    }
    return origins;
  }

  private static Map<JsonNode, Deque<Integer>> indexes(ArrayNode known, String name, boolean[] taken) {
    Map<JsonNode, Deque<Integer>> indexes = new HashMap<>();
    for (int i = 0; i < known.size(); i++) {
      JsonNode element = name == null ? known.get(i) : known.get(i).get(name);
      if (!taken[i] && element != null) {
        indexes.computeIfAbsent(element, one -> new ArrayDeque<>(1)).add(i);
      }
    }
    return indexes;
  }

  private static int take(Deque<Integer> indexes, boolean[] taken) {
    if (indexes == null || indexes.isEmpty()) {
      return -1;
    }
    int place = indexes.poll();
    taken[place] = true;
    return place;
  }

  /**
   * Returns a field that identifies the elements: an id field, or else the first string field with unique values.
   * Returns null if there is none.
   */
  private static String identifyingField(ArrayNode known) {
    Set<String> candidates = new LinkedHashSet<>(NAMES);
    known.get(0).properties().forEach(
        member -> {
          if (member.getValue().isTextual()) {
            candidates.add(member.getKey());
          }
        });
    for (String candidate : new ArrayList<>(candidates)) {
      Set<JsonNode> values = new HashSet<>();
      boolean names = true;
      for (JsonNode element : known) {
        JsonNode value = element.get(candidate);
        names &= value != null && value.isValueNode() && !value.isNull() && values.add(value);
      }
      if (names) {
        return candidate;
      }
    }
    return null;
  }
}
