//! Runs commands against a simulated cluster of four brokers, of which 1 to 3 are voters, if they need several brokers, slow
//! moves or restarts. Its time is simulated, so a wait of minutes costs little.
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use cli::Console;
use env::sim::{Host, Settings, World};
use env::{BoxFuture, Env};
use node::cluster_restore::{RestoreOptions, RestorePlan};
use serde_json::Value;
use sim_cluster::Wait;
use tier::simulated_store::SimulatedStore;
use tokio::sync::{Mutex, oneshot};

use crate::harness::{CapturedOutput, CommandOutput, row};

/// A test fails if a command or a wait takes this long in simulated time.
const TIME_MAX: Duration = Duration::from_secs(900);

thread_local! {
    /// The running test. Its future is not `Send`, as a task must be, but a simulation never leaves its thread.
    static TEST: Cell<Option<Pin<Box<dyn Future<Output = ()>>>>> = const { Cell::new(None) };
}

/// The binary adds `ottla takeover` to the client commands itself.
#[derive(Parser)]
enum AnyCommand {
    #[command(subcommand)]
    Takeover(Box<cli::TakeoverProgressCommand>),
    #[command(flatten)]
    Client(Box<cli::Command>),
}

pub struct Cluster {
    pub world: World,
    pub hosts: BTreeMap<i32, Host>,
    /// The environment of the commands.
    pub env: Env,
    /// The one broker that the commands are given.
    pub bootstrap: Cell<i32>,
    /// Further configs for the nodes that start from now on.
    pub overrides: RefCell<Vec<String>>,
    /// Nodes are started and killed while a command runs.
    nodes: Mutex<sim_cluster::Cluster>,
}

/// What the user of a command does and sees while it runs.
#[derive(Default)]
pub struct User {
    pub has_terminal: bool,
    pub err: CapturedOutput,
    pub interrupt: Cell<Option<oneshot::Sender<()>>>,
}

impl User {
    pub fn press_ctrl_c(&self) {
        self.interrupt.take().expect("a command runs").send(()).expect("the command has not ended");
    }
}

/// Starts the brokers up to `count`, in the given racks if there are any, and runs the test.
pub fn with_brokers(count: i32, racks: &'static [&'static str], test: impl AsyncFnOnce(Cluster) + Send + 'static) {
    simulate(async move |world| {
        let mut nodes = sim_cluster::Cluster::new(&world, 4, 3);
        nodes.base_keys = ["ottla.balance.after.ms=-1", "replica.fetch.max.bytes=32768"].map(str::to_owned).into();
        nodes.node_keys.extend((1..).zip(racks.iter().map(|rack| vec![format!("broker.rack={rack}")])));

        let cluster = Cluster::of(nodes);
        cluster.start(1..=count).await;
        test(cluster).await;
    });
}

/// Runs a test that makes its own clusters.
pub fn simulate(test: impl AsyncFnOnce(World) + Send + 'static) {
    sim_cluster::simulate(Settings::seed(1), move |world| {
        TEST.set(Some(Box::pin(async move { test(world).await })));
        poll_fn(|context| {
            let mut test = TEST.take().expect("a test runs");
            let polled = test.as_mut().poll(context);
            TEST.set(polled.is_pending().then_some(test));
            polled
        })
    });
}

impl Cluster {
    pub fn of(nodes: sim_cluster::Cluster) -> Cluster {
        Cluster {
            world: nodes.world.clone(),
            hosts: nodes.machines.clone(),
            env: nodes.world.env(),
            bootstrap: Cell::new(1),
            overrides: RefCell::default(),
            nodes: Mutex::new(nodes),
        }
    }

    /// Gives each broker the client properties of a cluster link.
    pub async fn write_link_file(&self, link: &str, properties: &str) {
        self.nodes.lock().await.write_link_file(link, properties);
    }

    /// Starts these nodes concurrently, and waits until they serve.
    pub async fn start(&self, ids: impl IntoIterator<Item = i32>) {
        let mut nodes = self.nodes.lock().await;
        nodes.keys.clone_from(&self.overrides.borrow());
        nodes.start(ids).await.expect("the nodes start");

        // The controller accepts no operation before each broker has reported its load.
        self.sleep(3).await;
    }

    /// Gives the nodes that start from now on a bucket.
    pub async fn add_store(&self) -> SimulatedStore {
        let store = SimulatedStore::new(1);
        store.set_clock(self.env.clock.clone());
        self.overrides.borrow_mut().push("ottla.tier.url=s3://logs".to_owned());

        let shared = store.clone();
        self.nodes.lock().await.wrap_env = Arc::new(move |env, id| Env { stores: Some(shared.stores_for(id)), ..env });
        store
    }

    pub async fn stop(&self, id: i32) {
        let mut nodes = self.nodes.lock().await;
        nodes.stop(id).await;
        nodes.kill_process(id).await;
    }

    pub async fn kill(&self, id: i32) {
        self.nodes.lock().await.kill(id).await;
    }

    /// Replaces the disks of all nodes by empty ones, and starts the cluster again from its bucket.
    pub async fn restore_from_bucket(&self) {
        sim_cluster::fault_errors::LOST_LOGS.expect();
        for (id, host) in &self.hosts {
            self.kill(*id).await;
            host.replace_disk(env::sim::disk::Disk::new(*id as u64));
        }

        let nodes = self.nodes.lock().await;
        let (env, config) = (nodes.launch(1).env(), nodes.config(1));
        drop(nodes);
        let plan = Box::pin(RestorePlan::make(&env, &config, &RestoreOptions::default())).await.unwrap();
        Box::pin(plan.run(&env, &config)).await.unwrap();
        self.start(self.hosts.keys().copied()).await;
    }

    /// Restarts three brokers with an authorizer. They restart in turn, since nodes that are no super users cannot elect a
    /// controller before they have loaded the ACLs.
    pub async fn enable_acls(&self) {
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        self.overrides.borrow_mut().extend([authorizer, "allow.everyone.if.no.acl.found=true"].map(str::to_owned));
        for id in 1..=3 {
            self.kill(id).await;
            self.start([id]).await;
        }
    }

    pub async fn restart_as_controller(&self, id: i32) {
        self.nodes.lock().await.stop(id).await;
        self.kill(id).await;
        self.nodes.lock().await.former_brokers.push(id);
        self.start([id]).await;
    }

    pub async fn sleep(&self, seconds: u64) {
        self.world.sleep(Duration::from_secs(seconds)).await;
    }

    pub async fn until(&self, what: &str, holds: impl AsyncFn() -> bool) {
        let wait = Wait::begin(&self.world, Duration::from_secs(1), TIME_MAX);
        while !holds().await {
            wait.pause(|| what.to_owned()).await;
        }
    }

    pub async fn until_said(&self, user: &User, text: &str) {
        self.until(text, async || user.err.text().contains(text)).await;
    }

    pub async fn run_as(&self, user: &User, line: &str) -> CommandOutput {
        self.run_at(user, 9092, line).await
    }

    pub async fn run_at(&self, user: &User, port: u16, line: &str) -> CommandOutput {
        let line = format!("ottla {line} -b {}:{port}", self.hosts[&self.bootstrap.get()].ip());
        let command = AnyCommand::try_parse_from(line.split(' ')).unwrap_or_else(|error| panic!("{error}"));
        let (out, (interrupt, interrupted)) = (CapturedOutput::default(), oneshot::channel());
        user.interrupt.set(Some(interrupt));
        let interrupted = Box::pin(async { interrupted.await.expect("the user stays") });
        let mut console =
            Console::new(Box::new(io::empty()), Box::new(out.clone()), Box::new(user.err.clone()), interrupted);
        (console.errors_are_terminal, console.input_is_terminal) = (user.has_terminal, user.has_terminal);
        let running: BoxFuture<u8> = match (command, self.env.clone()) {
            (AnyCommand::Client(command), env) => Box::pin(cli::run(*command, env, console)),
            (AnyCommand::Takeover(command), env) => {
                Box::pin(async move { cli::finish(command.run(env, &mut console).await, console) })
            }
        };
        let code = tokio::select! { biased;
            code = running => code,
            () = self.world.sleep(TIME_MAX) => panic!("{line} does not end: {}{}", out.text(), user.err.text()),
        };
        CommandOutput { code, out: out.text(), err: user.err.text() }
    }

    pub async fn run(&self, line: &str) -> CommandOutput {
        self.run_as(&User::default(), line).await
    }

    /// Runs a command that must end with this exit code, and must say `text` on stdout or stderr.
    pub async fn expect(&self, line: &str, code: u8, text: &str) -> CommandOutput {
        self.run(line).await.expect(code, text)
    }

    pub async fn json(&self, line: &str) -> Value {
        self.expect(&format!("{line} -o json"), 0, "").await.json()
    }

    /// Returns the broker's entry in `broker list`.
    pub async fn broker(&self, id: i32) -> Value {
        row(&self.json("broker list").await, "id", id)
    }

    /// Returns the replicas of each partition of a topic.
    pub async fn replicas(&self, topic: &str) -> Value {
        let partitions = self.json(&format!("partition list {topic}")).await;
        partitions.as_array().unwrap().iter().map(|partition| partition["replicas"].clone()).collect()
    }

    pub async fn active_controller(&self) -> i32 {
        self.json("cluster info").await["controllers"]["leader"].as_i64().unwrap() as i32
    }

    /// Creates a topic, writes about this many KiB to it, and waits until the controller knows its size.
    pub async fn fill(&self, topic: &str, options: &str, kib: u32) {
        self.expect(&format!("topic create {topic} {options}"), 0, "").await;
        self.expect(&format!("bench produce {topic} -n {} -s 16384 --batch-bytes 16384", kib / 16), 0, "").await;
        self.sleep(15).await;
    }

    /// Lets each broker copy 20 kB a second for the replicas of this topic that are not in sync.
    pub async fn throttle(&self, topic: &str) {
        self.expect(&format!("config set topic {topic} follower.replication.throttled.replicas=*"), 0, "").await;
        let ids: Vec<i32> = self.nodes.lock().await.running.keys().copied().collect();
        for id in ids {
            self.expect(&format!("config set broker {id} follower.replication.throttled.rate=20000"), 0, "").await;
        }
    }
}
