//! Runs the operator's commands in either cluster. A command may fail during faults, and must succeed when it is repeated.
use std::time::Duration;

use private_api::links::{DescribeLinks, LinkStatus};

use super::faults::short_span;
use super::site_client::{SiteClient, link_coordinator};
use super::{LINK, Scenario, Site, WAIT_MAX};
use crate::operator::{Failure, cli_commands, within};

impl Scenario {
    /// Repeats a command until it succeeds. `arguments` lack the word `ottla` and the bootstrap servers.
    pub(super) async fn command(&self, site: Site, arguments: &str) -> Result<(), Failure> {
        within!(self, WAIT_MAX, self.attempt_and_verify(site, arguments).await)
            .map_err(|output| Failure::new("a command fails", format!("in {site:?}: {arguments}\n{output}")))
    }

    /// Runs the verification that a refusal asks for, before the command is repeated.
    async fn attempt_and_verify(&self, site: Site, arguments: &str) -> Result<(), String> {
        let verification = format!("link verify {LINK} --deep");
        let result = self.attempt(site, arguments).await;
        if result.as_ref().is_err_and(|output| output.contains(&verification)) {
            self.attempt(site, &verification).await?;
        }
        result
    }

    /// Like [`Self::command`], but the first attempt may be killed.
    pub(super) async fn change(&mut self, site: Site, arguments: &str) -> Result<(), Failure> {
        self.applications.hurry(Duration::from_secs(2));
        if !self.plan.is_calm && self.chance.happens(0.3) {
            let span = short_span(&mut self.chance);
            tokio::select! { biased;
                result = self.attempt(site, arguments) => if result.is_ok() { return Ok(()) },
                () = self.world.sleep(span) => self.note("fault: a command is killed", arguments),
            }
        }
        self.command(site, arguments).await
    }

    pub(super) async fn attempt(&self, site: Site, arguments: &str) -> Result<(), String> {
        let hosts = self.hosts(site);
        if hosts.bootstrap_servers().is_empty() {
            return Err("no broker runs".to_owned());
        }

        let name = arguments.split(' ').take(2).collect::<Vec<_>>().join(" ");
        self.note(format!("command: {name}"), format!("in {site:?}: {arguments}"));
        let line = format!("ottla {arguments}");
        let result = tokio::select! { biased;
            result = cli_commands::run(&self.world, hosts, &line) => result,
            () = self.world.sleep(WAIT_MAX + Duration::from_secs(1)) => Err("it does not end".to_owned()),
        };

        // The warning asks for the same command again.
        let result =
            result.and_then(|output| if output.contains("has not claimed a topic") { Err(output) } else { Ok(output) });
        match &result {
            Ok(output) => self.note("a command succeeds", output),
            Err(output) => self.note(format!("a command fails: {name}"), output),
        }
        result.map(drop)
    }

    /// Waits until every topic is a mirror inside a recovery point. From then on the standby must refuse all writes.
    pub(super) async fn until_in_point(&mut self) -> Result<(), Failure> {
        self.command(self.standby(), &format!("link status {LINK} --wait 30s")).await?;
        self.note_copies_in_point().await;

        let span = self.history.next_id();
        let mut state = self.history.state();
        state.lost_site = None;
        state.standby = Some(self.standby());
        state.closed_span.get_or_insert(span);
        Ok(())
    }

    /// A coordinator that does not respond leaves what was noted before.
    pub(super) async fn note_copies_in_point(&mut self) {
        let topics = self.client(self.standby()).link_status().await.map(|status| status.topics).unwrap_or_default();
        let in_point = topics.into_iter().filter(|topic| topic.is_in_point);
        self.copies_in_point.extend(in_point.map(|topic| (topic.name, topic.linked.copy_id)));
    }
}

impl SiteClient {
    pub async fn link_status(&mut self) -> Result<LinkStatus, String> {
        let leader = self.partition(link_coordinator()).ok().and_then(|partition| partition.leader);
        let coordinator = leader.ok_or("the link has no coordinator")?.0;

        let status = self.query(coordinator, &DescribeLinks { name: Some(LINK.to_owned()) }).await?.pop();
        status.filter(|status| status.is_measured).ok_or_else(|| "the link's coordinator does not respond".to_owned())
    }
}
