//! One real cluster with every feature on and no test setting: the files of `ottla security init`, file systems of
//! fixed size, a memory limit, and the default of every timer. Its nodes are killed, stopped and paused.
//! `OTTLA_ALL_FEATURES_SECONDS` sets for how long. The checks afterwards may have to wait for a session to expire.
mod guest;
mod machine;
mod users;

use std::rc::Rc;

use self::guest::Guest;
use self::machine::Machine;
use self::users::{Login, Users};
use crate::cluster_run::{ClusterRun, Fault, Nodes, Pace, Ports, client_thread, common_settings, seconds_from};
use crate::harness::{NodeProcess, NodeSettings, Signal, TestDir, run, server, until};

const FAULTS: &[Fault] = &[
    Fault::Restart(Signal::KILL),
    Fault::PauseUntilFenced,
    Fault::MoveLeaders,
    Fault::Restart(Signal::TERM),
    Fault::PauseBriefly,
];

#[test]
fn a_cluster_with_everything_on_loses_nothing_in_kills_and_pauses() {
    let home = TestDir::with_settings("all-features", NodeSettings::Defaults);
    let Some(machine) = Machine::new(&home).map(Rc::new) else { return };
    let users = Users::generate_files(&home);
    let mut nodes = Nodes::start(home, {
        let machine = machine.clone();
        move |home, node, ports| spawn(&machine, home, node, ports)
    });
    users::create(&nodes);

    client_thread::run(async |env: env::Env| {
        env.spawn.task("memory limit", Box::pin(machine.enforce_memory_limit()));
        let other_clients = users.env(&env, Login::ShopByPlain);
        let guest = Guest::start(&users, &env, nodes.ports).await;
        machine::verify_volumes(&other_clients, nodes.ports).await;

        let run = ClusterRun {
            duration: seconds_from("OTTLA_ALL_FEATURES_SECONDS", 90),
            faults: FAULTS,
            pace: Pace::Gentle,
            // The other clients connect too often for SCRAM, whose hash is slow in a build without optimisation.
            record_clients: users.env(&env, Login::ShopByScram),
            other_clients,
            http: users.http_client(&env),
            root: machine.root(),
        };
        run.run(&mut nodes).await;
        guest.verify().await;
    });

    until("the cluster is healthy", || {
        let health = run(users::as_admin(&nodes, "cluster health"));
        print!("{}{}", health.out, health.err);
        health.status.success()
    });
    println!("a node has used {} MiB at most", machine.peak_memory_bytes() >> 20);
    nodes.stop();
}

fn spawn(machine: &Machine, home: &TestDir, node: usize, ports: Ports) -> NodeProcess {
    let mut command = server(home, &common_settings(home, node, ports));
    command.args(["--strict", "--ends-with-parent", "--config"]).arg(users::config_file(home, node));

    let process = machine.spawn(node, &command);
    users::PASSWORDS.iter().for_each(|password| process.add_secret(password));
    process
}
