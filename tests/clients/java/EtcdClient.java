import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.Lock;
import io.etcd.jetcd.cluster.Member;
import io.etcd.jetcd.election.CampaignResponse;
import io.etcd.jetcd.election.LeaderKey;
import io.etcd.jetcd.election.NoLeaderException;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.kv.TxnResponse;
import io.etcd.jetcd.lock.LockResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.grpc.Status;
import java.io.File;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;

/** Tests a cluster with jetcd. See ../support/clients.h for the arguments. */
public final class EtcdClient {
  private static final ByteSequence KEY = bytes("java/a");

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  private static <T> T await(CompletableFuture<T> future) throws Exception {
    return future.get(10, TimeUnit.SECONDS);
  }

  static void expect(Object expected, Object got) {
    if (!expected.equals(got)) throw new AssertionError("expected " + expected + ", got " + got);
  }

  private static void checkKeysAndValues(KV kv) throws Exception {
    await(kv.put(KEY, bytes("1")));
    var put = await(kv.put(KEY, bytes("2"), PutOption.builder().withPrevKV().build()));
    expect(bytes("1"), put.getPrevKv().getValue());
    expect(bytes("2"), await(kv.get(KEY)).getKvs().get(0).getValue());
    expect(1L, await(kv.delete(KEY)).getDeleted());
    expect(0L, await(kv.get(KEY)).getCount());
  }

  private static void checkTransactions(KV kv) throws Exception {
    for (boolean absent : new boolean[] {true, false}) {
      TxnResponse response =
          await(
              kv.txn()
                  .If(new Cmp(KEY, Cmp.Op.EQUAL, CmpTarget.version(0)))
                  .Then(Op.put(KEY, bytes("new"), PutOption.DEFAULT))
                  .Else(Op.get(KEY, GetOption.DEFAULT))
                  .commit());
      expect(absent, response.isSucceeded());
      if (!absent) {
        expect(bytes("new"), response.getGetResponses().get(0).getKvs().get(0).getValue());
      }
    }
  }

  private static void checkPagination(KV kv) throws Exception {
    List<String> written = new ArrayList<>();
    for (int i = 10; i < 35; i++) {
      written.add("java/page/" + i);
      await(kv.put(bytes("java/page/" + i), bytes("x")));
    }
    List<String> read = new ArrayList<>();
    ByteSequence from = bytes("java/page/");
    GetResponse page;
    do {
      GetOption option = GetOption.builder().withRange(bytes("java/page0")).withLimit(10).build();
      page = await(kv.get(from, option));
      page.getKvs().forEach(each -> read.add(each.getKey().toString(UTF_8)));
      from = bytes(read.get(read.size() - 1) + "\0");
    } while (page.isMore());
    expect(written, read);
  }

  private static void checkCompaction(KV kv) throws Exception {
    long old = await(kv.put(KEY, bytes("old"))).getHeader().getRevision();
    long revision = await(kv.put(KEY, bytes("newer"))).getHeader().getRevision();
    GetOption atOldRevision = GetOption.builder().withRevision(old).build();
    expect(bytes("old"), await(kv.get(KEY, atOldRevision)).getKvs().get(0).getValue());
    await(kv.compact(revision));
    try {
      await(kv.get(KEY, atOldRevision));
      throw new AssertionError("read at a compacted revision succeeded");
    } catch (ExecutionException e) {
      expect(Status.Code.OUT_OF_RANGE, Status.fromThrowable(e).getCode());
    }
  }

  private static void checkMembersAndStatus(Client client, String endpoint) throws Exception {
    List<Member> members = await(client.getClusterClient().listMember()).getMembers();
    expect(3, members.size());
    long leader = await(client.getMaintenanceClient().statusMember(endpoint)).getLeader();
    expect(true, members.stream().anyMatch(member -> member.getId() == leader));
  }

  // jetcd calls the server's Lock and Election services. etcd's Go client does not, because it
  // implements locks and elections on the client side.
  private static void checkLocksAndElections(Client client) throws Exception {
    long lease = await(client.getLeaseClient().grant(60)).getID();
    long otherLease = await(client.getLeaseClient().grant(60)).getID();
    Lock lock = client.getLockClient();
    ByteSequence lockKey = await(lock.lock(bytes("java/lock"), lease)).getKey();
    CompletableFuture<LockResponse> waiting = lock.lock(bytes("java/lock"), otherLease);
    await(lock.unlock(lockKey));
    expect("java/lock/" + Long.toHexString(otherLease), await(waiting).getKey().toString(UTF_8));

    Election election = client.getElectionClient();
    ByteSequence name = bytes("java/election");
    LeaderKey leader = await(election.campaign(name, lease, bytes("first"))).getLeader();
    CompletableFuture<CampaignResponse> next = election.campaign(name, otherLease, bytes("next"));
    await(election.proclaim(leader, bytes("second")));
    expect(bytes("second"), await(election.leader(name)).getKv().getValue());
    await(election.resign(leader));
    await(election.resign(await(next).getLeader()));
    try {
      await(election.leader(name));
      throw new AssertionError("election still has a leader after all candidates resigned");
    } catch (ExecutionException e) {
      expect(NoLeaderException.class, e.getCause().getClass());
    }
    await(client.getLeaseClient().revoke(lease));
    await(client.getLeaseClient().revoke(otherLease));
  }

  public static void main(String[] args) throws Exception {
    ClientBuilder builder = Client.builder().endpoints(args[0]);
    if (!args[1].isEmpty()) builder.sslContext(ssl -> ssl.trustManager(new File(args[1])));
    try (Client client = builder.build()) {
      boolean faultsEnabled = args.length > 2; // If so, runs until the file args[2] exists.
      if (!faultsEnabled) {
        checkKeysAndValues(client.getKVClient());
        checkTransactions(client.getKVClient());
        checkPagination(client.getKVClient());
        checkCompaction(client.getKVClient());
        checkMembersAndStatus(client, args[0]);
        checkLocksAndElections(client);
      }
      do {
        new Recipes(client, "java-" + UUID.randomUUID() + "/").run();
        System.out.println("round done");
      } while (faultsEnabled && !new File(args[2]).exists());
    }
  }
}
