//! Runs the simulation's clients and record checker against real brokers, to show that the checker raises no false
//! alarm on Apache Kafka. The brokers may be killed meanwhile. The addresses are those of the brokers 1, 2 and so on:
//!
//! `cargo run -p sim --example real_brokers -- 127.0.0.1:9092[,127.0.0.1:9093,…] [batches]`
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::sim::SeededRng;
use sim::clients::admin::{ADMIN_ACTIONS, Admin, AdminAction, TopicPlan};
use sim::clients::connection_pool::ConnectionPool;
use sim::clients::consumer::{CheckerAccess, Consumer, Extent, verify_on_leader};
use sim::clients::leader_cache::LeaderCache;
use sim::clients::producer::{ProducerPlan, pipelines};
use sim::clients::shared_client_state::{ClientContext, Phase};
use sim::invariant_checks::broker_restart_history::BrokerHistory;
use sim::invariant_checks::record_invariants::{Guarantee, RecordChecker};

struct Real(ClientContext);

impl CheckerAccess for Real {
    fn with<T>(&self, act: impl FnOnce(&mut RecordChecker) -> T) -> T {
        act(&mut self.0.checker())
    }

    fn now(&self) -> Instant {
        self.0.now()
    }

    fn pause(&self, span: Duration) -> impl Future<Output = ()> + Send {
        self.0.env.clock.sleep_until(self.0.now() + span)
    }
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let addresses: Arc<[SocketAddr]> =
        arguments[0].split(',').map(|address| address.parse().expect("an address")).collect();
    let brokers = addresses.len();
    let wanted: u64 = arguments.get(1).map_or(5000, |count| count.parse().expect("a number"));
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        hook(panic);
        std::process::exit(1);
    }));
    let runtime = env::real::Runtime::new(2).expect("threads");
    let env = runtime.env();
    let shared = {
        let broker_history = BrokerHistory::new(brokers, 1, None);
        ClientContext::new(env.clone(), addresses.clone(), RecordChecker::new(broker_history, Duration::ZERO))
    };
    let mut chance = SeededRng::new(1);
    runtime.block_on(async {
        let mut admin = Admin::new(env.clone(), shared.clone(), chance.fork());
        let plans: Vec<TopicPlan> = ["orders", "switching", "reborn"]
            .map(|name| TopicPlan {
                name,
                partitions: 2,
                promise: Guarantee::Durable,
                retention: None,
                delete_retention: None,
                configs: vec![("segment.ms", "500".to_owned())],
            })
            .to_vec();
        for plan in &plans {
            admin.create(plan).await;
        }
        let acts: Vec<AdminAction> =
            ADMIN_ACTIONS.concat().into_iter().filter(|act| !matches!(act, AdminAction::Switch(_))).collect();
        let busy = Admin::new(env.clone(), shared.clone(), chance.fork());
        env.spawn.task("admin", Box::pin(async move { busy.run(plans, &acts).await }));
        for (topics, version) in
            [(["orders", "switching"], 12), (["orders", "reborn"], 13), (["orders", "switching"], 13)]
        {
            let topics = topics.map(str::to_owned).to_vec();
            let plan = ProducerPlan {
                topics,
                acks: -1,
                depth: 5,
                pause_probability: 0.0,
                pause_max: Duration::from_millis(1),
                version,
                keys: 0..1,
            };
            for pipeline in pipelines(&env, &shared, chance.fork(), plan) {
                env.spawn.task("producer", Box::pin(pipeline.run()));
            }
        }
        let leaders = LeaderCache::new(brokers);
        for broker in 0..brokers {
            let (leaders, chance) = (leaders.clone(), chance.fork());
            let consumer = Consumer { env: env.clone(), shared: shared.clone(), chance, leaders, broker, rack: None };
            env.spawn.task("consumer", Box::pin(consumer.run()));
        }
        while shared.checker().counts.acknowledged < wanted {
            env.clock.sleep_until(env.clock.now() + Duration::from_millis(10)).await;
        }
        shared.set_phase(Phase::Drain);
        while shared.clients_at_work() > 0 {
            env.clock.sleep_until(env.clock.now() + Duration::from_millis(10)).await;
        }
        shared.set_phase(Phase::Over);
        env.clock.sleep_until(env.clock.now() + Duration::from_millis(500)).await;
        admin.check_topics().await;
        let mut reach = ConnectionPool::new(env.clone(), addresses);
        let topics: Vec<_> =
            shared.checker().topics.iter().map(|(id, topic)| (*id, topic.deletion, topic.partitions.len())).collect();
        for (id, deletion, partitions) in topics {
            for partition in 0..partitions {
                if deletion == sim::invariant_checks::record_invariants::Deletion::No {
                    verify_on_leader(&mut reach, &Real(shared.clone()), (id, partition), Extent::Whole).await;
                }
            }
        }
        println!("{:?}", shared.checker().counts);
    });
}
