//! Finds the brokers that have set records aside. Only Ottla's brokers tell that, and only to those who may describe the
//! cluster. A broker that does not respond is left to the other checks.
use std::time::Duration;

use client::Purpose;
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;
use replication::set_aside_field;
use tokio::sync::oneshot;

use super::Problem;
use crate::cluster::Broker;
use crate::connect::Session;

const RESPONSE_MAX: Duration = Duration::from_secs(5);

pub async fn check(session: &Session, brokers: impl Iterator<Item = &Broker>) -> Problem {
    let timeout = session.timeout.min(RESPONSE_MAX);
    let deadline = session.env.clock.now() + timeout;
    let ask = |broker: &Broker| {
        let (id, client, clock) = (broker.id, session.client.clone(), session.env.clock.clone());
        let describe = async move {
            let connection = client.broker(id, Purpose::General).await.ok()?;
            let request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
            let response = connection.call_within(&request, set_aside_field::VERSION_MIN..=4, timeout).await.ok()?;
            response.results.iter().filter_map(set_aside_field::read).reduce(|all, next| format!("{all}; {next}"))
        };
        let (result, notice) = oneshot::channel();
        let task = async move {
            let _ = result.send(tokio::select! { biased;
                notice = describe => notice,
                () = clock.sleep_until(deadline) => None,
            });
        };
        session.env.spawn.task("set aside", Box::pin(task));
        (id, notice)
    };
    let (mut ids, mut remedies) = (Vec::new(), Vec::new());
    for (id, notice) in brokers.map(ask).collect::<Vec<_>>() {
        if let Ok(Some(notice)) = notice.await {
            ids.push(id);
            remedies.push(format!("On broker {id}, {notice}."));
        }
    }
    let problem = Problem::list("brokers_with_records_set_aside", "brokers with records set aside", ids);
    Problem { remedy: Some(remedies.join("\n")), ..problem }
}
