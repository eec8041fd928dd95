import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import java.io.File;
import java.io.PrintWriter;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLong;

/**
 * The Java callers. See callers.go for the workload and history.go for the output.
 *
 * <p>Usage: Callers ENDPOINTS CA_FILE HISTORY_FILE. Runs until standard input is closed.
 */
public final class Callers {
  private static final int CALLERS = 16;
  private static final int KEY_COUNT = 64;
  private static final int CALL_TIMEOUT_SECONDS = 10;
  private static final int MAX_THINK_MILLIS = 50;
  private static final Gson GSON = new Gson();

  /** The state of a key just before a call took effect, and whether the call wrote to the key. */
  private record Outcome(long version, String value, boolean wrote) {
    static Outcome of(List<KeyValue> seen, boolean wrote) {
      if (seen.isEmpty()) return new Outcome(0, "", wrote);
      return new Outcome(seen.get(0).getVersion(), seen.get(0).getValue().toString(UTF_8), wrote);
    }
  }

  private final KV kv;
  private final PrintWriter history;
  private final AtomicLong values = new AtomicLong();
  private volatile boolean stopping;

  private Callers(KV kv, PrintWriter history) {
    this.kv = kv;
    this.history = history;
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  private CompletableFuture<Outcome> execute(
      String kind, ByteSequence key, ByteSequence value, long expected) {
    if (kind.equals("get")) return kv.get(key).thenApply(got -> Outcome.of(got.getKvs(), false));
    if (kind.equals("put")) {
      return kv.put(key, value, PutOption.builder().withPrevKV().build())
          .thenApply(put -> Outcome.of(List.of(put.getPrevKv()), true));
    }
    return kv.txn()
        .If(new Cmp(key, Cmp.Op.EQUAL, CmpTarget.version(expected)))
        .Then(Op.get(key, GetOption.DEFAULT), Op.put(key, value, PutOption.DEFAULT))
        .Else(Op.get(key, GetOption.DEFAULT))
        .commit()
        .thenApply(txn -> Outcome.of(txn.getGetResponses().get(0).getKvs(), txn.isSucceeded()));
  }

  /** Makes a call and returns its outcome, or null if it failed. */
  private Outcome record(String kind, String key, long expected) throws InterruptedException {
    Thread.sleep(ThreadLocalRandom.current().nextInt(MAX_THINK_MILLIS));
    String value = kind.equals("get") ? "" : "java-" + values.incrementAndGet();
    Map<String, Object> call =
        new HashMap<>(Map.of("Kind", kind, "Key", key, "Value", value, "Expected", expected));
    Outcome outcome = null;
    call.put("Start", System.nanoTime()); // On Linux, this is CLOCK_MONOTONIC.
    try {
      outcome =
          execute(kind, bytes(key), bytes(value), expected)
              .get(CALL_TIMEOUT_SECONDS, TimeUnit.SECONDS);
      call.put("Seen", Map.of("Version", outcome.version(), "Value", outcome.value()));
      call.put("Wrote", outcome.wrote());
    } catch (ExecutionException e) {
      call.put("Error", e.getCause().toString());
    } catch (TimeoutException e) {
      call.put("Error", e.toString());
    }
    call.put("End", System.nanoTime());
    history.println(GSON.toJson(call));
    return outcome;
  }

  private void run() {
    ThreadLocalRandom random = ThreadLocalRandom.current();
    try {
      while (!stopping) {
        String key = "key/" + random.nextInt(KEY_COUNT);
        if (random.nextBoolean()) {
          record("put", key, 0);
          continue;
        }
        Outcome seen = record("get", key, 0);
        if (seen != null && random.nextBoolean()) record("cas", key, seen.version());
      }
    } catch (InterruptedException e) {
      throw new IllegalStateException(e);
    }
  }

  private static Client connect(String endpoints, String caFile) throws Exception {
    String scheme = caFile.isEmpty() ? "http://" : "https://";
    String[] urls = Arrays.stream(endpoints.split(",")).map(scheme::concat).toArray(String[]::new);
    ClientBuilder builder = Client.builder().endpoints(urls).loadBalancerPolicy("round_robin");
    if (!caFile.isEmpty()) {
      builder.sslContext(ssl -> ssl.trustManager(new File(caFile))).authority("localhost");
      builder.user(bytes("root")).password(bytes("root"));
    }
    return builder.build();
  }

  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          System.exit(1);
        });
    try (Client client = connect(args[0], args[1]);
        PrintWriter history = new PrintWriter(args[2], UTF_8)) {
      // The first call loads classes, connects and authenticates, which can exceed the timeout.
      client.getKVClient().get(bytes("key/0")).get();
      Callers callers = new Callers(client.getKVClient(), history);
      List<Thread> threads = new ArrayList<>();
      for (int i = 0; i < CALLERS; i++) threads.add(new Thread(callers::run));
      threads.forEach(Thread::start);
      System.in.readAllBytes();
      callers.stopping = true;
      for (Thread thread : threads) thread.join();
    }
  }
}
