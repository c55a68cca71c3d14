package io.callboard.sdk;

import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.google.protobuf.ByteString;
import io.callboard.sdk.testkit.TestKit;
import io.callboard.type.v1.Payload;
import java.lang.constant.ConstantDesc;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.Period;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Date;
import java.util.EnumMap;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TimeZone;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.Test;

/** Tests that every value either survives a JSON round trip or is rejected with its path. */
class JsonTest {
  enum Colour {
    RED,
    BLUE {
      @Override
      public String toString() {
        return "as blue as the sky";
      }
    }
  }

  record Times(
      Instant at,
      LocalDate day,
      LocalTime clock,
      LocalDateTime local,
      OffsetDateTime offset,
      ZonedDateTime zoned,
      Duration span,
      Period period,
      YearMonth month,
      DayOfWeek weekday,
      Date old) {}

  record Numbers(long big, BigInteger huge, BigDecimal price, double tenth, float half, Number any) {}

  record Others(
      UUID id, URI link, Colour colour, Optional<Integer> some, Optional<String> none, Set<String> marks,
      EnumSet<Colour> colours, AtomicLong counter, List<Optional<LocalDate>> days) {}

  record Keyed(
      Map<Integer, String> ints,
      Map<LocalDate, Integer> days,
      Map<Instant, Integer> times,
      Map<UUID, Integer> ids,
      Map<BigDecimal, Integer> prices,
      EnumMap<Colour, List<Duration>> colours,
      TreeMap<Long, String> sorted) {}

  sealed interface Entry permits Credit, Debit, Nothing {}

  record Credit(long cents, String type) implements Entry {}

  record Debit(BigDecimal amount, Optional<Entry> reverses) implements Entry {}

  record Nothing() implements Entry {}

  record Book(List<Entry> entries, Map<String, Entry> named, Entry last) {}

  @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "kind")
  @JsonSubTypes({@JsonSubTypes.Type(value = Circle.class, name = "circle")})
  interface Shape {}

  record Circle(int radius) implements Shape {}

  private static <T> T back(Codec<T> codec, T value) {
    return codec.decode(codec.encode(value));
  }

  private static <T> String text(Codec<T> codec, T value) {
    return codec.encode(value).getData().toStringUtf8();
  }

  private static <T> T read(Class<T> type, String json) {
    return Codecs.json(type)
        .decode(Payload.newBuilder().setContentType("application/json").setData(ByteString.copyFromUtf8(json)).build());
  }

  private static String refusal(Codec<?> codec, Object value) {
    @SuppressWarnings("unchecked") // The test deliberately passes values that do not match the codec's type.
    Codec<Object> any = (Codec<Object>) codec;
    return assertThrows(IllegalArgumentException.class, () -> any.encode(value)).getMessage();
  }

  @Test
  void timesRoundTripAsTextWithTheirZones() {
    Codec<Times> codec = Codecs.json(Times.class);
    Times times =
        new Times(
            Instant.parse("2026-12-18T09:30:00.123Z"),
            LocalDate.parse("2026-12-18"),
            LocalTime.parse("09:30:00"),
            LocalDateTime.parse("2026-12-18T09:30:00.000000001"),
            OffsetDateTime.parse("2026-12-18T09:30:00+05:30"),
            ZonedDateTime.parse("2026-07-18T09:30:00+02:00[Europe/Berlin]"),
            Duration.ofMinutes(90),
            Period.ofMonths(3),
            YearMonth.of(2026, 12),
            DayOfWeek.FRIDAY,
            new Date(1_700_000_000_123L));
    assertEquals(times, back(codec, times));
    String json = text(codec, times);
    for (String part :
        List.of(
            "\"at\":\"2026-12-18T09:30:00.123Z\"",
            "\"day\":\"2026-12-18\"",
            "\"clock\":\"09:30:00\"",
            "\"span\":\"PT1H30M\"")) {
      assertTrue(json.contains(part), json);
    }
  }

  @Test
  void timesThatAnEarlierVersionStoredAsNumbersAreRead() {
    record Old(Instant at, LocalDate day, Duration span, Date date) {}
    Old old = read(Old.class, "{\"at\":1700000000.123000000,\"day\":[2026,12,18],\"span\":90.5,\"date\":1700000000123}");
    assertEquals(
        new Old(
            Instant.ofEpochMilli(1_700_000_000_123L),
            LocalDate.of(2026, 12, 18),
            Duration.ofMillis(90_500),
            new Date(1_700_000_000_123L)),
        old);
  }

  @Test
  void aJdbcDateIsTheSameDayInEveryZone() {
    record Invoice(java.sql.Date due) {}
    Codec<Invoice> codec = Codecs.json(Invoice.class);
    TimeZone own = TimeZone.getDefault();
    try {
      TimeZone.setDefault(TimeZone.getTimeZone("Europe/Berlin"));
      Payload stored = codec.encode(new Invoice(java.sql.Date.valueOf("2026-12-24")));
      TimeZone.setDefault(TimeZone.getTimeZone("America/New_York"));
      assertEquals("2026-12-24", codec.decode(stored).due().toString());
      assertEquals(stored, codec.encode(codec.decode(stored)));
    } finally {
      TimeZone.setDefault(own);
    }
  }

  @Test
  void typeCoercionIsRejectedInArgumentsButAllowedInStates() {
    record Plan(LocalDate due, Colour colour) {}
    Action<Object, Void> loose = Action.json("plan", Object.class, Void.class);
    Action<Plan, Void> plan = Action.json("plan", Plan.class, Void.class);
    JsonActor<Plan> actor =
        JsonActor.define("Plans", Plan.class)
            .initial(() -> new Plan(null, null))
            .action(plan, noReply((context, given) -> context.setState(given)))
            .build();
    Map<Map<String, Object>, String> wrong =
        Map.of(
            Map.of("due", "2026-12-23T23:00:00Z"), "value.due: \"2026-12-23T23:00:00Z\" is not a date: use a date such as \"2026-12-24\"",
            Map.of("due", 20_000), "value.due: this is not a date",
            Map.of("due", ""), "value.due: \"\" is not a valid LocalDate: omit the field",
            Map.of("colour", ""), "value.colour: \"\" is not a valid Colour",
            Map.of("colour", 0), "value.colour: 0 is not a valid Colour: use one of the names [RED, ");
    wrong.forEach(
        (argument, why) -> {
          CallException refused = assertThrows(CallException.class, () -> TestKit.of(actor, "p").call(loose, argument));
          assertEquals("INVALID_ARGUMENT_PAYLOAD", refused.reason());
          assertTrue(refused.getMessage().contains(why), refused.getMessage());
        });
    TestKit<Plan> kit = TestKit.of(actor, "p").withStored("{\"due\":\"2026-12-23T23:00:00Z\",\"colour\":0}", 0);
    assertEquals(new Plan(LocalDate.parse("2026-12-23"), Colour.RED), kit.state());
    kit.call(plan, new Plan(LocalDate.parse("2026-12-24"), Colour.BLUE));
    kit.call(plan, new Plan(null, null));
  }

  @Test
  void numbersKeepAllTheirDigits() {
    Codec<Numbers> codec = Codecs.json(Numbers.class);
    Numbers numbers =
        new Numbers(
            9_007_199_254_740_993L,
            new BigInteger("123456789012345678901234567890"),
            new BigDecimal("12345678901234567890.1250"),
            0.1,
            0.5f,
            new BigDecimal("0.1000000000000000000001"));
    assertEquals(numbers, back(codec, numbers));
    assertEquals(new BigDecimal("1.10"), read(Numbers.class, "{\"price\": \"1.10\"}").price());
    assertEquals(5, read(Numbers.class, "{\"big\": \"5\"}").big());
  }

  @Test
  void anIntegerAcceptsOnlyAZeroFraction() {
    record Count(int n, double real) {}
    assertEquals(new Count(2, 2.5), read(Count.class, "{\"n\": 2.0, \"real\": 2.5}"));
    for (String wrong : List.of("2.7", "\"\"", "1e999999999", "3000000000", "true")) {
      assertThrows(IllegalArgumentException.class, () -> read(Count.class, "{\"n\": " + wrong + "}"), wrong);
    }
  }

  @Test
  void commonTypesRoundTrip() {
    Codec<Others> codec = Codecs.json(Others.class);
    Others others =
        new Others(
            UUID.fromString("0193a0c4-0000-7000-8000-000000000001"),
            URI.create("https://example.com/a?b=c"),
            Colour.BLUE,
            Optional.of(7),
            Optional.empty(),
            Set.of("a", "b", "c"),
            EnumSet.of(Colour.RED),
            new AtomicLong(5),
            List.of(Optional.of(LocalDate.EPOCH), Optional.empty()));
    Others same = back(codec, others);
    assertEquals(5, same.counter().get());
    assertEquals(others.marks(), same.marks());
    assertEquals(text(codec, others), text(codec, same));
    assertTrue(text(codec, others).contains("\"colour\":\"BLUE\""));
    assertEquals("\"AP/+Pg==\"", text(Codecs.json(byte[].class), new byte[] {0, -1, -2, 62}));
  }

  @Test
  void keysHaveTheTextFormOfTheirType() {
    Codec<Keyed> codec = Codecs.json(Keyed.class);
    Keyed keyed =
        new Keyed(
            Map.of(7, "seven", 12, "twelve"),
            Map.of(LocalDate.parse("2026-12-18"), 3),
            Map.of(Instant.EPOCH, 1),
            Map.of(UUID.fromString("0193a0c4-0000-7000-8000-000000000001"), 1),
            Map.of(new BigDecimal("1.50"), 1),
            new EnumMap<>(Map.of(Colour.BLUE, List.of(Duration.ofDays(2)))),
            new TreeMap<>(Map.of(10L, "ten", 9L, "nine")));
    assertEquals(keyed, back(codec, keyed));
    assertTrue(text(codec, keyed).contains("\"days\":{\"2026-12-18\":3}"));
  }

  @Test
  void orderedMapsKeepTheirOrderAndOthersAreSorted() {
    Codec<Map<String, Integer>> codec = Codecs.json(new TypeReference<Map<String, Integer>>() {});
    Map<String, Integer> ordered = new LinkedHashMap<>();
    ordered.put("milk", 1);
    ordered.put("bread", 2);
    assertEquals("{\"milk\":1,\"bread\":2}", text(codec, ordered));
    assertEquals("{\"bread\":2,\"milk\":1}", text(codec, new HashMap<>(ordered)));
    assertEquals(List.of("milk", "bread"), List.copyOf(back(codec, ordered).keySet()));
  }

  @Test
  void sealedTypesAreWrittenWithADiscriminator() {
    Codec<Book> codec = Codecs.json(Book.class);
    Entry debit = new Debit(new BigDecimal("1.50"), Optional.of(new Credit(1, "x")));
    Book book = new Book(List.of(debit, new Nothing(), new Credit(3, "y")), Map.of("a", debit), new Credit(2, "z"));
    assertEquals(book, back(codec, book));
    assertTrue(text(codec, book).contains("\"last\":{\"@type\":\"Credit\",\"cents\":2,\"type\":\"z\"}"), text(codec, book));
    Codec<List<Entry>> list = Codecs.json(new TypeReference<List<Entry>>() {}.getType());
    assertEquals(book.entries(), back(list, book.entries()));
    assertEquals(debit, back(Codecs.json(Entry.class), debit));
    // A value that is declared as the subtype needs no "@type" field.
    assertEquals("{\"cents\":3,\"type\":\"y\"}", text(Codecs.json(Credit.class), new Credit(3, "y")));
  }

  @Test
  void sealedJdkTypesAreWrittenTheSameOnEveryJdkVersion() {
    record Constant(ConstantDesc any) {}
    record Settings(ZoneId zone, EnumSet<DayOfWeek> days) {}
    assertEquals("{\"any\":5}", text(Codecs.json(Constant.class), new Constant(5L)));
    Settings settings = new Settings(ZoneId.of("Europe/Berlin"), EnumSet.of(DayOfWeek.MONDAY));
    assertEquals("{\"zone\":\"Europe/Berlin\",\"days\":[\"MONDAY\"]}", text(Codecs.json(Settings.class), settings));
    assertEquals(settings, back(Codecs.json(Settings.class), settings));
    // An earlier release stored this format on JDKs where EnumSet is sealed.
    Settings stored = read(Settings.class, "{\"zone\":\"Europe/Berlin\",\"days\":[\"RegularEnumSet\",[\"MONDAY\"]]}");
    assertEquals(settings, stored);
  }

  @Test
  void jacksonAnnotationsAreHonoured() {
    Codec<List<Shape>> codec = Codecs.json(new TypeReference<List<Shape>>() {});
    assertEquals("[{\"kind\":\"circle\",\"radius\":2}]", text(codec, List.of(new Circle(2))));
    assertEquals(List.of(new Circle(2)), back(codec, List.of(new Circle(2))));
  }

  static class Hidden {
    public String name = "n";
    private int seen;
    private transient Thread worker = Thread.currentThread();
    @JsonIgnore public long cached = 3;
  }

  static class Base {
    public int a;
  }

  static class Sub extends Base {
    public int b = 5;
  }

  record Holder(List<Base> bases, Map<String, Object> plain) {}

  record Odd(Map<Circle, Integer> keys) {}

  record Doubling(int n) {
    Doubling {
      n = 2 * n;
    }
  }

  @Test
  void aValueThatDoesNotRoundTripIsRejectedWithItsPath() {
    Codec<Holder> codec = Codecs.json(Holder.class);
    Hidden hidden = new Hidden();
    assertEquals("{\"name\":\"n\"}", text(Codecs.json(Hidden.class), hidden));
    hidden.seen = 1;
    assertTrue(refusal(Codecs.json(Hidden.class), hidden).startsWith("value.seen: "));
    String sub = refusal(codec, new Holder(List.of(new Base(), new Sub()), null));
    assertTrue(sub.startsWith("value.bases[1]: a Sub would be decoded as a Base"), sub);
    String time = refusal(codec, new Holder(null, Map.of("list", List.of(0, Map.of("at", Instant.EPOCH)))));
    assertTrue(time.startsWith("value.plain.list[1].at: an Instant would be decoded as a String"), time);
    String set = refusal(codec, new Holder(null, Map.of("set", new HashSet<>(Set.of(1)))));
    assertTrue(set.startsWith("value.plain.set: a HashSet would be decoded as an ArrayList"), set);
    String key = refusal(codec, new Holder(null, Map.of("map", Map.of(5, "five"))));
    assertTrue(key.startsWith("value.plain.map.5: the key, an Integer, would be decoded as a String"), key);
    String odd = refusal(Codecs.json(Odd.class), new Odd(Map.of(new Circle(1), 1)));
    assertTrue(odd.contains("Key deserializer"), odd);
    assertTrue(refusal(Codecs.json(Doubling.class), new Doubling(1)).startsWith("value.n: "));
    // Plain JSON values are allowed wherever the declared type is Object.
    Map<String, Object> plain = new HashMap<>(Map.of("n", 5L, "half", 0.5, "list", new ArrayList<>(List.of(true, "x"))));
    plain.put("none", null);
    back(codec, new Holder(null, plain));
  }

  @Test
  void aNumberOfAnyTypeIsAnIntegerOrADoubleWhereItFits() {
    Codec<Map<String, Object>> codec = Codecs.json(new TypeReference<Map<String, Object>>() {});
    assertEquals(Map.of("small", 5, "large", 5_000_000_000L), back(codec, Map.of("small", 5L, "large", 5_000_000_000L)));
    assertEquals(Map.of("price", 19.9), back(codec, Map.of("price", new BigDecimal("19.90"))));
    record Typed(Map<String, Long> counts) {}
    assertEquals(new Typed(Map.of("small", 5L)), back(Codecs.json(Typed.class), new Typed(Map.of("small", 5L))));
  }

  @Test
  void nonFiniteNumbersAreRejected() {
    record Price(double price) {}
    record Prices(List<Price> list, double[] all) {}
    String nan = refusal(Codecs.json(Prices.class), new Prices(List.of(new Price(1), new Price(Double.NaN)), null));
    assertTrue(nan.startsWith("value.list[1].price: NaN is not a valid JSON number"), nan);
    refusal(Codecs.json(Prices.class), new Prices(null, new double[] {1, Double.POSITIVE_INFINITY}));
    refusal(Codecs.json(Object.class), Map.of("x", Float.NEGATIVE_INFINITY));
  }

  @Test
  void aWriteOnlyReplyNeedsNoConstructor() {
    class View {
      public int getTotal() {
        return 3;
      }
    }
    assertEquals("{\"total\":3}", text(Codecs.json(View.class), new View()));
  }

  @Test
  void aCustomMapperCanBeUsed() {
    record Money(long minorUnits) {}
    ObjectMapper snakes = new ObjectMapper().setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE);
    Codec<Money> codec = Codecs.json(snakes, Money.class);
    assertEquals("{\"minor_units\":5}", text(codec, new Money(5)));
    assertEquals(new Money(5), back(codec, new Money(5)));
  }

  @Test
  void aMapperThatOmitsEmptyFieldsIsNamedAsTheCause() {
    record Order(Map<String, Integer> extraLines, long total) {}
    ObjectMapper sparse =
        new ObjectMapper()
            .setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE)
            .setDefaultPropertyInclusion(JsonInclude.Include.NON_EMPTY);
    Codec<Order> codec = Codecs.json(sparse, Order.class);
    assertEquals(new Order(Map.of("a", 1), 0), back(codec, new Order(Map.of("a", 1), 0)));
    String refused = refusal(codec, new Order(Map.of(), 5));
    assertTrue(refused.startsWith("value.extraLines: the ObjectMapper omits this value"), refused);
  }

  @Test
  void anUntypedReplyFieldAcceptsAnyValue() {
    record Caller(String type, String key) {}
    Map<String, Object> reply = Map.of("caller", new Caller("Shop", "a"));
    Payload written = Codecs.json(new TypeReference<Map<String, Object>>() {}).encode(reply);
    assertEquals("{\"caller\":{\"type\":\"Shop\",\"key\":\"a\"}}", written.getData().toStringUtf8());
  }
}
