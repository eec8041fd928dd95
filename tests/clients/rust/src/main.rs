//! Tests a cluster with the etcd-client crate. See ../../support/clients.h for the arguments.
use etcd_client::*;
use std::time::{Duration, Instant};

/// A client and the key prefix for one round.
struct Store {
    client: Client,
    prefix: String,
}

impl Store {
    fn key(&self, name: &str) -> String {
        format!("{}/{name}", self.prefix)
    }

    /// Retries `work` for up to a minute, to tolerate node failures.
    async fn retry<T>(&self, mut work: impl AsyncFnMut(&mut Client) -> Result<T, Error>) -> T {
        let start = Instant::now();
        loop {
            match work(&mut self.client.clone()).await {
                Ok(result) => return result,
                Err(error) => assert!(start.elapsed().as_secs() < 60, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn get(&self, name: &str) -> GetResponse {
        self.retry(async |c| c.get(self.key(name), None).await).await
    }

    async fn version(&self, name: &str) -> i64 {
        self.get(name).await.kvs().first().map_or(0, KeyValue::version)
    }

    /// Writes the pairs only if the first key is at `version`, so that retries are idempotent.
    async fn put_if_version(&self, version: i64, pairs: &[(&str, i64)]) {
        let puts =
            pairs.iter().map(|(name, value)| TxnOp::put(self.key(name), value.to_string(), None));
        let txn = Txn::new()
            .when([Compare::version(self.key(pairs[0].0), CompareOp::Equal, version)])
            .and_then(puts.collect::<Vec<_>>());
        self.retry(async |c| c.txn(txn.clone()).await).await;
    }

    /// Increments the key's version. Concurrent calls can lose an increment.
    async fn increment_version(&self, name: &str) {
        self.put_if_version(self.version(name).await, &[(name, 0)]).await
    }

    async fn with_lease(&self, work: impl AsyncFn(i64)) {
        let lease = self.retry(async |c| c.lease_grant(60, None).await).await.id();
        work(lease).await;
        self.retry(async |c| {
            if c.lease_time_to_live(lease, None).await?.ttl() >= 0 {
                c.lease_revoke(lease).await?;
            }
            Ok(())
        })
        .await
    }

    /// Checks that a watcher receives each version of a key exactly once and in order.
    async fn check_config_watch(&self) {
        let mut next = self.get("configuration").await.header().unwrap().revision() + 1;
        let mut received = vec![];
        let listen = self.retry(async |c| {
            let options = WatchOptions::new().with_start_revision(next);
            let mut changes = c.watch(self.key("configuration"), Some(options)).await?;
            while received.len() < 3 {
                let response = changes.message().await?.ok_or(Error::WatchError("ended".into()))?;
                for kv in response.events().iter().filter_map(Event::kv) {
                    next = kv.mod_revision() + 1;
                    received.push(kv.version());
                }
            }
            Ok(())
        });
        let change = async {
            for _ in 0..3 {
                self.increment_version("configuration").await;
            }
        };
        tokio::join!(listen, change);
        assert_eq!(received, [1, 2, 3]);
    }

    /// Checks that a service's registration key exists only for the lifetime of its lease.
    async fn check_registration(&self) {
        self.with_lease(async |lease| {
            self.retry(async |c| {
                c.put(self.key("service"), "", Some(PutOptions::new().with_lease(lease))).await?;
                c.lease_keep_alive(lease).await
            })
            .await;
            assert_ne!(self.version("service").await, 0);
        })
        .await;
        assert_eq!(self.version("service").await, 0);
    }

    async fn check_lock(&self) {
        let contend = async |lease| {
            let options = Some(LockOptions::new().with_lease(lease));
            let lock =
                self.retry(async |c| c.lock(self.key("lock"), options.clone()).await).await;
            self.increment_version("locked").await;
            self.retry(async |c| c.unlock(lock.key()).await).await;
        };
        tokio::join!(self.with_lease(contend), self.with_lease(contend));
        assert_eq!(self.version("locked").await, 2);
    }

    async fn check_election(&self) {
        let contend = async |lease| {
            self.retry(async |c| c.campaign(self.key("election"), "me", lease).await).await;
            let leader = self
                .retry(async |c| c.observe(self.key("election")).await?.message().await)
                .await;
            assert_eq!(leader.unwrap().kv().unwrap().lease(), lease);
            self.increment_version("led").await;
        };
        tokio::join!(self.with_lease(contend), self.with_lease(contend));
        assert_eq!(self.version("led").await, 2);
    }

    async fn balance(&self, name: &str) -> i64 {
        self.get(name).await.kvs().first().map_or(0, |kv| kv.value_str().unwrap().parse().unwrap())
    }

    /// Checks that each transfer is applied exactly once. A receipt key makes retries idempotent.
    async fn check_transfers(&self) {
        let transfer = async |receipt| {
            while self.version(receipt).await == 0 {
                let version = self.version("from").await;
                let (from, to) = (self.balance("from").await, self.balance("to").await);
                self.put_if_version(version, &[("from", from - 10), ("to", to + 10), (receipt, 10)])
                    .await;
            }
        };
        tokio::join!(transfer("first"), transfer("second"));
        assert_eq!((self.balance("from").await, self.balance("to").await), (-20, 20));
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let arguments: Vec<String> = std::env::args().collect();
    let (endpoint, ca_file, stop_file) = (&arguments[1], &arguments[2], arguments.get(3));
    let mut options = ConnectOptions::new();
    if !ca_file.is_empty() {
        let trusted = Certificate::from_pem(std::fs::read(ca_file)?);
        options = options.with_tls(TlsOptions::new().ca_certificate(trusted));
    }
    let client = Client::connect([endpoint], Some(options)).await?;
    for round in 0.. {
        let prefix = format!("rust/{}/{round}", std::process::id());
        let store = Store { client: client.clone(), prefix };
        store.check_config_watch().await;
        store.check_registration().await;
        store.check_lock().await;
        store.check_election().await;
        store.check_transfers().await;
        println!("round done");
        if stop_file.is_none_or(|file| std::path::Path::new(file).exists()) {
            break;
        }
    }
    Ok(())
}
