//! Tests of the directory store, on the real disk and on the simulated one.
use std::path::Path;

use super::*;

fn open(env: &Env, root: &Path) -> Arc<dyn Objects> {
    open_store(env, &StoreSettings { url: format!("file://{}", root.display()), ..StoreSettings::default() }).unwrap()
}

async fn check(env: Env, root: &Path, listed: usize) {
    let store = open(&env, root);
    conformance::check_refused(&*store, "does not exist").await;
    env::disk::create_dir_all(&*env.disk, root).unwrap();
    conformance::check(&*store, listed).await;
    assert_eq!(env::disk::read_file(&*env.disk, &root.join("r/digits"), 100).unwrap(), b"0123456789");
    assert!(env.disk.read_dir(&root.join("o")).is_err());
    assert!(matches!(store.delete(".ottla/lock").await, Err(ObjectError::Refused(_))));
    assert!(matches!(store.list("..", None).await, Err(ObjectError::Refused(_))));

    // Each store has its own worker and its own descriptor of the lock, as another process would.
    let stores: Vec<_> = (0..4).map(|_| open(&env, root)).collect();
    let mut condition = Condition::IfAbsent;
    for round in 0..20 {
        let write =
            |racer: usize| stores[racer].put("race", vec![format!("{round} {racer}").into()], condition.clone());
        let mut results = all(&env, (0..4).map(write).collect()).await;
        results.retain(|(_, result)| *result != Err(ObjectError::ConditionFailed));
        assert_eq!(results.len(), 1, "{results:?}");
        condition = Condition::IfVersion(results.remove(0).1.unwrap());
    }
    assert_eq!(env.disk.read_dir(&root.join(".ottla")).unwrap().len(), 1);
    assert_eq!(Bucket::new(&env, store, "").probe().await, Ok(()));
}

#[test]
fn a_real_directory_conforms() {
    let root = env::process::temporary_directory("directory-store");
    let runtime = env::real::Runtime::new(2).unwrap();
    runtime.block_on(check(runtime.env(), &root, 5));
    std::fs::remove_dir_all(root).unwrap();
}

#[test]
fn a_simulated_directory_conforms() {
    simulate(Settings::seed(1), |world| check(world.host("node").env(), Path::new("/tier"), 1010));
}

#[test]
fn a_power_loss_keeps_every_acknowledged_write_and_tears_none() {
    for seed in 0..120 {
        simulate(Settings::seed(seed), |world| async move {
            let (host, root) = (world.host("node"), Path::new("/tier"));
            let env = host.env();
            env::disk::create_dir_all(&*env.disk, root).unwrap();
            let (store, acknowledged) = (open(&env, root), Arc::new(AtomicU64::new(0)));
            let count = acknowledged.clone();
            host.power_loss_in(seed / 2 + 1);
            let writer = async move {
                for round in 1..100 {
                    if store.put("a/b/head", vec![vec![round; 2000].into()], Condition::Always).await.is_ok() {
                        count.store(round.into(), Ordering::Relaxed);
                    }
                }
            };
            env.spawn.task("writer", Box::pin(writer));
            world.sleep(Duration::from_secs(60)).await;
            let acknowledged = acknowledged.load(Ordering::Relaxed) as u8;
            match open(&host.boot(), root).get("a/b/head", None).await {
                Ok(Object { bytes, .. }) => assert!(bytes[0] >= acknowledged && bytes == vec![bytes[0]; 2000]),
                Err(error) => assert_eq!((error, acknowledged), (ObjectError::NotFound, 0)),
            }
        });
    }
}
