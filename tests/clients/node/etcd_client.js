// Tests a cluster with etcd3, the most popular Node.js client. See ../support/clients.h for the
// arguments.
const assert = require('node:assert/strict');
const { existsSync, readFileSync } = require('node:fs');
const { setTimeout: pause } = require('node:timers/promises');
const { Etcd3, EtcdLeaseInvalidError } = require('etcd3');

const [endpoint, caFile, stopFile] = process.argv.slice(2);
// Replaces the client's circuit breaker, which is designed for multiple hosts. With a single host,
// the breaker hides the original error and keeps rejecting calls for several seconds after the node
// recovers.
const tryOnce = { execute: async call => call() };
const client = new Etcd3({
  // With TLS, grpc-js sends the host as the server name, where Node.js rejects an IP address.
  hosts: endpoint.replace('https://127.0.0.1', 'https://localhost'),
  faultHandling: { host: () => tryOnce },
  credentials: caFile ? { rootCertificate: readFileSync(caFile) } : undefined,
});
const TTL = 20;

// Retries `work` for up to a minute, to tolerate node failures.
async function retry(work) {
  for (const end = Date.now() + 60_000; ; await pause(50)) {
    try {
      return await work();
    } catch (error) {
      if (error instanceof assert.AssertionError || Date.now() > end) throw error;
    }
  }
}

const runTwoWorkers = work => Promise.all([work('first'), work('second')]);

async function versionOf(store, key) {
  const { kvs } = await retry(() => store.get(key).exec());
  return Number(kvs[0]?.version ?? 0);
}

// Increments the key's version if it currently equals `version`. The comparison makes retries
// idempotent.
function incrementVersion(store, key, version) {
  return retry(() => store.if(key, 'Version', '==', version).then(store.put(key)).commit());
}

// Checks that a watcher receives each version of a key exactly once and in order. The client can
// skip events when it reconnects twice in a row, so each connection uses a new watcher.
async function checkWatch(store) {
  let nextRev = Number((await retry(() => store.get('configuration').exec())).header.revision) + 1;
  const received = [];
  const listening = retry(() => {
    const watcher = store.watch().key('configuration').startRevision(nextRev).watcher();
    return new Promise((resolve, reject) => {
      watcher.on('disconnected', reject).on('error', reject).on('put', kv => {
        nextRev = Number(kv.mod_revision) + 1;
        if (received.push(Number(kv.version)) === 3) resolve();
      });
    }).finally(() => void watcher.removeAllListeners('put').cancel());
  });
  for (const version of [0, 1, 2]) await incrementVersion(store, 'configuration', version);
  await listening;
  assert.deepEqual(received, [1, 2, 3]);
}

// Checks that a service's registration key exists only for the lifetime of its lease.
async function checkRegistration(store) {
  const { ID } = await retry(() => client.leaseClient.leaseGrant({ TTL }));
  await retry(() => store.put('service').lease(ID).exec());
  assert.notEqual(await versionOf(store, 'service'), 0);
  await retry(() => client.leaseClient.leaseRevoke({ ID }).catch(error => {
    if (!(error instanceof EtcdLeaseInvalidError)) throw error;
  }));
  assert.equal(await versionOf(store, 'service'), 0);
}

// Two workers increment a key's version under a lock. An increment is lost if both hold the lock at
// the same time. `acquire` returns a release function. If the release fails, the lock is freed when
// the lease expires.
async function checkMutualExclusion(store, key, acquire) {
  await runTwoWorkers(async name => {
    const release = await retry(() => acquire(name));
    await incrementVersion(store, key, await versionOf(store, key));
    await release().catch(() => {});
  });
  assert.equal(await versionOf(store, key), 2);
}

function checkLock(store) {
  return checkMutualExclusion(store, 'locked', async () => {
    const mutex = store.lock('lock').ttl(TTL);
    await mutex.acquire().catch(error => mutex.release().then(() => Promise.reject(error)));
    return () => mutex.release();
  });
}

function checkElection(store) {
  return checkMutualExclusion(store, 'led', async name => {
    const campaign = store.election('leader', TTL).campaign(name);
    const timeout = pause(5000).then(() => Promise.reject(new Error('campaign timed out; its watch may have missed an event')));
    await Promise.race([campaign.wait(), timeout])
      .catch(error => campaign.resign().then(() => Promise.reject(error)));
    return () => campaign.resign();
  });
}

// Checks that each transfer is applied exactly once. A receipt key makes retries idempotent.
async function checkTransfers(store) {
  const account = name => `${store.prefix}${name}`;
  await runTwoWorkers(name => retry(() => client.stm().transact(async tx => {
    if (await tx.get(account(name)).string()) return;
    await tx.put(account('from')).value(await tx.get(account('from')).number() - 10);
    await tx.put(account('to')).value(await tx.get(account('to')).number() + 10);
    await tx.put(account(name)).value('paid');
  })));
  assert.equal(await retry(() => store.get('from').number()), -20);
  assert.equal(await retry(() => store.get('to').number()), 20);
}

async function main() {
  for (let round = 0; round === 0 || (stopFile && !existsSync(stopFile)); ++round) {
    const store = client.namespace(`node/${process.pid}/${round}/`);
    for (const recipe of [checkWatch, checkRegistration, checkLock, checkElection, checkTransfers]) {
      await recipe(store);
    }
    console.log('round done');
  }
  process.exit(0);
}

main();
