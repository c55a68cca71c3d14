package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.internal.JsonMessages;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.type.v1.Payload;
import java.util.Objects;

/**
 * Identifies a query over all actors of a type. Hosts and callers share it; see {@link Caller#query}. The queries of a
 * proto service have a generated class instead.
 *
 * @param <P> the type of the parameters: a record, a map or {@code Void}
 * @param <R> the type of the rows
 */
public final class Query<P, R> {
  private final ActorId target;
  private final String name;
  /** The text of an ad-hoc query; null for a declared query. */
  private final String sql;
  private final Codec<P> parameters;
  private final Codec<R> rows;

  private Query(ActorId target, String name, String sql, Codec<P> parameters, Codec<R> rows) {
    this.target = target;
    this.name = Objects.requireNonNull(name, "name");
    this.sql = sql;
    this.parameters = Codecs.requireJson(parameters);
    this.rows = Codecs.requireJson(rows);
  }

  /**
   * Refers to a declared {@code SELECT *} query.
   *
   * @param type the actor type
   * @param name the query's name
   * @param parameters the class of the parameters
   * @param state the class of the state
   * @param <P> the type of the parameters
   * @param <S> the type of the state
   * @return the query
   */
  public static <P, S> Query<P, Row<S>> states(String type, String name, Class<P> parameters, Class<S> state) {
    return of(type, name, Codecs.of(parameters), Codecs.generic(Row.class, state));
  }

  /**
   * Refers to a declared query that selects columns.
   *
   * @param type the actor type
   * @param name the query's name
   * @param parameters the class of the parameters
   * @param row a class with a field for each column
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return the query
   */
  public static <P, R> Query<P, R> of(String type, String name, Class<P> parameters, Class<R> row) {
    return of(type, name, Codecs.of(parameters), Codecs.of(row));
  }

  /**
   * Refers to a declared query, with custom JSON codecs.
   *
   * @param type the actor type
   * @param name the query's name
   * @param parameters the codec for the parameters
   * @param row the codec for one row
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return the query
   */
  public static <P, R> Query<P, R> of(String type, String name, Codec<P> parameters, Codec<R> row) {
    return new Query<>(ActorId.of(type), name, null, parameters, row);
  }

  /**
   * Creates an ad-hoc query, which needs the viewer role.
   *
   * @param type the actor type; outside a turn, it may be empty if the text has {@code FROM}
   * @param text the query's text
   * @param row the JSON codec for one row
   * @param <R> the type of the rows
   * @return the query
   */
  public static <R> Query<Object, R> sql(String type, String text, Codec<R> row) {
    return new Query<>(ActorId.of(type), JsonMessages.QUERY, Objects.requireNonNull(text, "text"), Codecs.json(Object.class), row);
  }

  /**
   * Addresses another system than the client's.
   *
   * @param system the system's name
   * @return a modified copy
   */
  public Query<P, R> inSystem(String system) {
    return new Query<>(new ActorId(system, type(), ""), name, sql, parameters, rows);
  }

  /**
   * Returns the queried type.
   *
   * @return the type's name
   */
  public String type() {
    return target.type();
  }

  /**
   * Returns the query's name.
   *
   * @return the name; {@code $query} for an ad-hoc query
   */
  public String name() {
    return name;
  }

  ActorId target() {
    return target;
  }

  /** Returns an action for one call or stream. It must not be shared, because it keeps the current page. */
  Action<JsonNode, Page<R>> newAction() {
    return JsonMessages.action(name, new PageDecoder<>(rows)::next);
  }

  JsonNode argument(P values, QueryOptions options) {
    ObjectNode argument = encode(values);
    if (sql != null) {
      argument = argument.objectNode().put("sql", sql).put("allowScan", options.allowScan()).set("parameters", argument);
    } else if (options.allowScan() || options.scanBudget() != 0) {
      throw new IllegalArgumentException(name + " is a declared query; only an ad-hoc query accepts allowScan and scanBudget");
    }
    if (options.scanBudget() != 0) {
      argument.put("scanBudget", options.scanBudget());
    }
    if (options.pageSize() != 0) {
      argument.put("pageSize", options.pageSize());
    }
    if (options.listSize() != 0) {
      argument.put("listSize", options.listSize());
    }
    return options.cursor().isEmpty() ? argument : argument.put("cursor", options.cursor());
  }

  private ObjectNode encode(P values) {
    if (values == null) {
      return ExactJson.MAPPER.createObjectNode();
    }
    // Only the node reads parameters. The round-trip check would reject a date in a map.
    Payload encoded = parameters instanceof JsonCodec<P> json ? json.write(values) : parameters.encode(values);
    if (JsonMessages.TREE.decode(encoded) instanceof ObjectNode fields) {
      return fields;
    }
    throw new IllegalArgumentException("the parameters of " + name + " must be a record or a map, got " + values.getClass());
  }
}
