package io.callboard.spring.tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.callboard.examples.incrementor.v1.AddRequest;
import io.callboard.examples.incrementor.v1.AddResponse;
import io.callboard.examples.incrementor.v1.CastRequest;
import io.callboard.examples.incrementor.v1.CastResponse;
import io.callboard.examples.incrementor.v1.IncrementorActor;
import io.callboard.examples.incrementor.v1.IncrementorDef;
import io.callboard.examples.incrementor.v1.IncrementorState;
import io.callboard.examples.incrementor.v1.InitRequest;
import io.callboard.examples.incrementor.v1.InitResponse;
import io.callboard.examples.incrementor.v1.StopRequest;
import io.callboard.examples.incrementor.v1.StopResponse;
import io.callboard.examples.incrementor.v1.TotalRequest;
import io.callboard.examples.incrementor.v1.TotalResponse;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.Client;
import io.callboard.sdk.Context;
import io.callboard.sdk.ReadContext;
import io.callboard.sdk.Reply;
import io.callboard.sdk.StreamPage;
import io.callboard.sdk.StreamType;
import io.callboard.sdk.WorkflowDefinition;
import io.callboard.sdk.WorkflowType;
import io.callboard.spring.CallboardHost;
import io.callboard.spring.HostCustomizer;
import java.util.List;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;

/** Tests generated actor classes as beans, and the properties. */
class ActorBeansTest {
  @EnableAutoConfiguration
  static class Application {}

  static class AuditedIncrementor extends IncrementorActor {
    private final JdbcTemplate database;
    private int turns;

    AuditedIncrementor(JdbcTemplate database) {
      this.database = database;
    }

    @Override
    @Transactional
    protected Reply<AddResponse> add(Context<IncrementorState> context, AddRequest request) {
      database.update("merge into audit key (id) values (?, ?)", context.idempotencyKey(), request.getAmount());
      long total = Math.addExact(context.state().getTotal(), request.getAmount());
      context.update(state -> state.toBuilder().setTotal(total).build());
      return context.reply(AddResponse.newBuilder().setTotal(total).build());
    }

    @Override
    protected Reply<TotalResponse> total(ReadContext<IncrementorState> context, TotalRequest request) {
      return context.reply(TotalResponse.newBuilder().setTotal(++turns).build());
    }

    @Override
    protected Reply<InitResponse> init(Context<IncrementorState> context, InitRequest request) {
      return context.reply(InitResponse.getDefaultInstance());
    }

    @Override
    protected Reply<CastResponse> cast(Context<IncrementorState> context, CastRequest request) {
      throw new UnsupportedOperationException();
    }

    @Override
    protected Reply<StopResponse> stop(Context<IncrementorState> context, StopRequest request) {
      throw new UnsupportedOperationException();
    }
  }

  private static final ActorId ID = ActorId.of(IncrementorDef.DEFINITION.name(), "a");
  private static final Supplier<AuditedIncrementor> WITHOUT_DATABASE = () -> new AuditedIncrementor(null);

  @ParameterizedTest
  @ValueSource(strings = {"--spring.main.lazy-initialization=true", "--spring.aop.proxy-target-class=false"})
  void aTransactionalActionRollsBackWhenItFails(String option) throws Exception {
    try (Node node = new Node();
        var app = node.application(Application.class, AuditedIncrementor.class).run(option, "--spring.main.web-application-type=none")) {
      JdbcTemplate database = app.getBean(JdbcTemplate.class);
      database.execute("create table audit (id varchar primary key, amount bigint)");
      Client client = app.getBean(Client.class);
      client.call(ID, IncrementorDef.ADD, AddRequest.newBuilder().setAmount(2).build());
      assertThatThrownBy(() -> client.call(ID, IncrementorDef.ADD, AddRequest.newBuilder().setAmount(Long.MAX_VALUE).build()))
          .hasMessageContaining("overflow");
      assertThat(database.queryForList("select amount from audit", Long.class)).containsExactly(2L);
    }
  }

  @ParameterizedTest
  @CsvSource({"singleton, 2", "prototype, 1"})
  void theScopeDecidesWhetherTurnsShareAnInstance(String scope, long turns) throws Exception {
    try (Node node = new Node()) {
      node.context().withBean(AuditedIncrementor.class, WITHOUT_DATABASE, bean -> bean.setScope(scope)).run(app -> {
        Client client = app.getBean(Client.class);
        client.call(ID, IncrementorDef.TOTAL, TotalRequest.getDefaultInstance());
        assertThat(client.call(ID, IncrementorDef.TOTAL, TotalRequest.getDefaultInstance()).getTotal()).isEqualTo(turns);
      });
    }
  }

  @Test
  void aWorkflowBeanIsHostedWithoutAnyActor() throws Exception {
    WorkflowType<Integer, Integer> type = WorkflowType.of("Double", Integer.class, Integer.class);
    try (Node node = new Node()) {
      node.context()
          .withBean(WorkflowDefinition.class, () -> type.define((wf, number) -> wf.step("double", Integer.class, step -> 2 * number)))
          .run(app -> assertThat(app.getBean(Client.class).workflow(type, "a").run(21)).isEqualTo(42));
    }
  }

  @Test
  void aStreamTypeBeanIsHosted() throws Exception {
    StreamType<String> type = StreamType.of("Reply", String.class);
    try (Node node = new Node()) {
      node.context().withBean(StreamType.class, () -> type).run(app -> {
        var stream = app.getBean(Client.class).resumableStream(type, "a");
        stream.stop();
        assertThat(stream.result().status()).isEqualTo(StreamPage.Status.STOPPED);
      });
    }
  }

  @Test
  void customizersOverridePropertiesAndSurviveARestart() throws Exception {
    try (Node node = new Node()) {
      node.context()
          .withBean(AuditedIncrementor.class, WITHOUT_DATABASE)
          .withPropertyValues("callboard.system=shop", "callboard.host.version=old", "callboard.host.credits=77")
          .withBean(HostCustomizer.class, () -> builder -> builder.version("customized"))
          .run(app -> {
            app.stop();
            app.start();
            Client client = app.getBean(Client.class);
            assertThat(client.hosts().toString()).contains("version=customized", "shop/Incrementor", "credits=77");
            assertThat(client.call(ID, IncrementorDef.TOTAL, TotalRequest.getDefaultInstance()).getTotal()).isOne();
          });
    }
  }

  @Test
  void thereIsOnlyAClientWithoutActorsOrIfTheHostIsDisabled() throws Exception {
    try (Node node = new Node()) {
      var disabled = node.context().withBean(AuditedIncrementor.class, WITHOUT_DATABASE).withPropertyValues("callboard.host.enabled=false");
      for (var context : List.of(node.context(), disabled)) {
        context.run(app -> assertThat(app).hasSingleBean(Client.class).doesNotHaveBean(CallboardHost.class));
      }
    }
  }
}
