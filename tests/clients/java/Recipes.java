import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchEvent;
import java.time.Instant;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.LongConsumer;

/** Runs each common etcd recipe once, using keys under {@code prefix}. Tolerates node failures. */
record Recipes(Client client, String prefix) {
  void run() throws InterruptedException {
    checkConfigWatch();
    checkRegistration();
    checkMutualExclusion("lock-counter", lease -> retry(() -> client.getLockClient().lock(key("lock"), lease)));
    checkMutualExclusion(
        "election-counter",
        lease ->
            retry(() -> client.getElectionClient().campaign(key("election"), lease, key("me"))));
    checkTransfers();
  }

  /** Checks that a watcher receives each version of a key exactly once and in order. */
  private void checkConfigWatch() throws InterruptedException {
    long next = get("configuration").getHeader().getRevision() + 1;
    for (long version = 1; version <= 3; version++) incrementVersion("configuration");
    // If no event arrives, assume that the node has failed and resume with a new watcher.
    for (long version = 1; version <= 3; ) {
      var received = new LinkedBlockingQueue<WatchEvent>();
      var from = WatchOption.builder().withRevision(next).build();
      var listener = Watch.listener(response -> received.addAll(response.getEvents()));
      try (var watcher = client.getWatchClient().watch(key("configuration"), from, listener)) {
        while (version <= 3) {
          var event = received.poll(2, TimeUnit.SECONDS);
          if (event == null) break;
          EtcdClient.expect(version++, event.getKeyValue().getVersion());
          next = event.getKeyValue().getModRevision() + 1;
        }
      }
    }
  }

  /** Checks that a service's registration key exists only for the lifetime of its lease. */
  private void checkRegistration() {
    withLease(
        lease -> {
          var leased = PutOption.builder().withLeaseId(lease).build();
          retry(() -> client.getKVClient().put(key("service"), key("me"), leased));
          EtcdClient.expect(
              60L, retry(() -> client.getLeaseClient().keepAliveOnce(lease)).getTTL());
          EtcdClient.expect(1L, get("service").getCount());
        });
    EtcdClient.expect(0L, get("service").getCount());
  }

  /** Two workers increment a key's version. If both held the lock, one increment could be lost. */
  private void checkMutualExclusion(String name, LongConsumer acquire) {
    runTwoWorkers(worker -> withLease(acquire.andThen(lease -> incrementVersion(name))));
    EtcdClient.expect(2L, version(name));
  }

  /** Checks that each transfer is applied exactly once. A receipt key makes retries idempotent. */
  private void checkTransfers() {
    runTwoWorkers(
        worker -> {
          while (version("receipt" + worker) == 0) {
            putIfVersion(
                "from",
                version("from"),
                put("from", balance("from") - 10),
                put("to", balance("to") + 10),
                put("receipt" + worker, 10));
          }
        });
    EtcdClient.expect(-20L, balance("from"));
    EtcdClient.expect(20L, balance("to"));
  }

  private static <T> T retry(Callable<CompletableFuture<T>> call) {
    for (var end = Instant.now().plusSeconds(60); ; LockSupport.parkNanos(50_000_000)) {
      try {
        return call.call().get(10, TimeUnit.SECONDS);
      } catch (Exception e) {
        if (Instant.now().isAfter(end)) throw new AssertionError(e);
      }
    }
  }

  private static void runTwoWorkers(LongConsumer work) {
    var other = CompletableFuture.runAsync(() -> work.accept(1));
    work.accept(2);
    other.join();
  }

  private void withLease(LongConsumer work) {
    var leases = client.getLeaseClient();
    long lease = retry(() -> leases.grant(60)).getID();
    work.accept(lease);
    while (retry(() -> leases.timeToLive(lease, LeaseOption.DEFAULT)).getTTL() >= 0) {
      retry(() -> leases.revoke(lease).exceptionally(ignored -> null));
    }
  }

  private ByteSequence key(String name) {
    return ByteSequence.from(prefix + name, UTF_8);
  }

  private GetResponse get(String name) {
    return retry(() -> client.getKVClient().get(key(name)));
  }

  private long version(String name) {
    return get(name).getKvs().stream().mapToLong(kv -> kv.getVersion()).sum();
  }

  private long balance(String name) {
    return get(name).getKvs().stream()
        .mapToLong(kv -> Long.parseLong(kv.getValue().toString(UTF_8)))
        .sum();
  }

  private Op put(String name, long value) {
    return Op.put(key(name), ByteSequence.from(Long.toString(value), UTF_8), PutOption.DEFAULT);
  }

  /** Applies the puts if the key is at {@code version}. The comparison makes retries idempotent. */
  private void putIfVersion(String name, long version, Op... puts) {
    var unchanged = new Cmp(key(name), Cmp.Op.EQUAL, CmpTarget.version(version));
    retry(() -> client.getKVClient().txn().If(unchanged).Then(puts).commit());
  }

  private void incrementVersion(String name) {
    putIfVersion(name, version(name), put(name, 0));
  }
}
