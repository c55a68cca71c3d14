package io.callboard.conformance;

import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;

/** One field for each common Java type, with the values that tests/conformance.md specifies. */
record Usual(
    long whole,
    double real,
    BigDecimal price,
    Instant at,
    LocalDate day,
    LocalTime clock,
    Duration span,
    UUID id,
    byte[] bytes,
    Colour colour,
    Set<String> marks,
    Map<Integer, String> names,
    Map<LocalDate, Integer> days,
    Optional<Integer> some,
    Optional<Integer> none) {

  enum Colour {
    RED,
    BLUE
  }

  static final Usual VALUES =
      new Usual(
          9007199254740993L,
          0.1,
          new BigDecimal("12345678901234567890.125"),
          Instant.parse("2026-12-18T09:30:00.123Z"),
          LocalDate.of(2026, 12, 18),
          LocalTime.of(9, 30),
          Duration.ofMinutes(90),
          UUID.fromString("0193a0c4-0000-7000-8000-000000000001"),
          new byte[] {0, (byte) 255, (byte) 254, 62},
          Colour.RED,
          Set.of("a", "b", "c", "d", "e"),
          Map.of(7, "seven"),
          Map.of(LocalDate.of(2026, 12, 18), 3),
          Optional.of(7),
          Optional.empty());

  /** Returns the names of the fields that differ from {@link #VALUES}, or all names if {@code other} is null. */
  static List<String> differing(Usual other) {
    List<String> names = new ArrayList<>();
    for (var member : Usual.class.getRecordComponents()) {
      try {
        Object is = other == null ? null : member.getAccessor().invoke(other);
        Object should = member.getAccessor().invoke(VALUES);
        boolean same = is instanceof byte[] bytes ? Arrays.equals(bytes, VALUES.bytes()) : Objects.equals(is, should);
        if (!same) {
          names.add(member.getName());
        }
      } catch (ReflectiveOperationException e) {
        throw new IllegalStateException(e);
      }
    }
    return names;
  }
}
