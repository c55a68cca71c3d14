package io.callboard.examples.bank;

import io.callboard.examples.bank.v1.AccountClient;
import io.callboard.examples.bank.v1.AccountRef;
import io.callboard.examples.bank.v1.BalanceRequest;
import io.callboard.examples.bank.v1.DepositRequest;
import io.callboard.examples.bank.v1.ExecuteRequest;
import io.callboard.examples.bank.v1.ExecuteResponse;
import io.callboard.examples.bank.v1.OpenRequest;
import io.callboard.examples.bank.v1.TransferClient;
import io.callboard.sdk.CallException;
import io.callboard.sdk.CallOptions;
import io.callboard.sdk.Caller;
import io.callboard.sdk.ErrorCode;
import java.time.Duration;

/** The client API of the bank. */
public final class Bank {
  private static final int ROUNDS_MAX = 100;

  private final Caller caller;
  private final Duration pause;

  /**
   * Creates a bank client.
   *
   * @param caller the caller used to reach the actors
   * @param pause the delay before a failed transfer is retried
   */
  public Bank(Caller caller, Duration pause) {
    this.caller = caller;
    this.pause = pause;
  }

  /**
   * Opens an account with an initial balance. Safe to retry, because the deposit has a fixed operation id.
   *
   * @param key the account
   * @param cents the initial balance
   */
  public void open(String key, long cents) {
    AccountRef account = AccountClient.of(caller).ref(key);
    account.open(OpenRequest.getDefaultInstance());
    account.deposit(
        DepositRequest.newBuilder().setAmountCents(cents).setOperationId(key + "/first").build());
  }

  /**
   * Returns an account's balance.
   *
   * @param key the account
   * @return the balance in cents
   */
  public long balance(String key) {
    return AccountClient.of(caller).ref(key).balance(BalanceRequest.getDefaultInstance()).getBalanceCents();
  }

  /**
   * Transfers money, retrying until the result is known. Calling this again with the same id, even from another process
   * after a crash, does not repeat the transfer.
   *
   * <p>The SDK client handles lost replies and failed nodes by resending the call with the same request id. This method
   * also retries executions that failed partway with an error.
   *
   * @param id the unique id of the transfer
   * @param from the account that pays
   * @param to the account that gets the money
   * @param cents the amount
   * @return the result of the transfer
   * @throws InterruptedException if the thread is interrupted; the transfer may then be incomplete, and can be resumed
   */
  public ExecuteResponse transfer(String id, String from, String to, long cents)
      throws InterruptedException {
    ExecuteRequest order =
        ExecuteRequest.newBuilder().setFrom(from).setTo(to).setAmountCents(cents).build();
    for (int round = 1; ; round++) {
      try {
        // A failure is stored as the outcome of its request id, so each round needs a new id.
        CallOptions options = CallOptions.DEFAULT.withIdempotencyKey(id + "/" + round);
        return TransferClient.of(caller).ref(id).execute(order, options);
      } catch (CallException e) {
        if (round == ROUNDS_MAX || e.code() == ErrorCode.FAILED_PRECONDITION) {
          throw e;
        }
        Thread.sleep(pause.toMillis());
      }
    }
  }
}
