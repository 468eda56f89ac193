//! The active controller's task for the object `owner`. It carries out the steps of [`TokenWriter`], and names each new
//! metadata backup with the next token.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use controller::{BucketAdmin, BucketView};
use env::Instant;
use env::objects::ObjectError;
use env::sync::Mutex;
use env::tls::Secret;
use metadata::Image;
use metadata::tier::{BucketOwnership, Token};
use private_api::bucket_status::StrayTopic;
use protocol::ErrorCode;
use record::TopicId;
use tier::Ownership;
use tokio::sync::Notify;

use crate::access::BucketAccess;
use crate::deleted_topics::ContentReads;
use crate::drill;
use crate::owner_object::{BackupEntry, FoundOwner, Owner};
use crate::ownership::{Step, TokenWriter, WAITS_FOR_COPIES};

/// The longest time between two looks at the controller. It also spaces the writes: GCS allows one a second.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

pub(crate) struct BucketOwner {
    pub access: Arc<BucketAccess>,
    /// The URL of the cluster's directory.
    pub url: String,
    pub backup_key: Option<Secret>,
    /// On a combined node the broker keeps the permit.
    keeps_permit: bool,
    pub term: Mutex<Term>,
    pub content_reads: ContentReads,
    pub purge_wanted: Notify,
}

/// What this node has learned since it became the active controller.
#[derive(Default)]
pub(crate) struct Term {
    pub since: Option<Instant>,
    /// The last step of the last round, with the time until which it may be relied on.
    pub outcome: Option<(Step, Instant)>,
    pub found: Option<FoundOwner>,
    /// A backup that is in the bucket, and that `owner` does not name yet.
    pub new_backup: Option<BackupEntry>,
    /// How many strays there are, and the first of them.
    pub strays: Option<(usize, Vec<StrayTopic>)>,
    /// For each [`Duty`] that fails, since when and why.
    failures: [Option<(Instant, String)>; 4],
}

#[derive(Clone, Copy)]
pub(crate) enum Duty {
    Tokens,
    Backups,
    Partitions,
    Topics,
}

/// The state of the task itself, which outlasts a term.
struct Rounds {
    writer: TokenWriter,
    is_probed: bool,
    restorable: BTreeSet<TopicId>,
    /// The tails of those deleted topics wait for a token from this metadata offset on.
    awaited_offset: i64,
}

impl Rounds {
    /// Returns whether a topic was deleted since the last call.
    fn note_deletions(&mut self, image: &Image) -> bool {
        let before = std::mem::take(&mut self.restorable);
        self.restorable.extend(image.operations.restorable_topics());
        let has_new = !self.restorable.is_subset(&before);
        if has_new {
            self.awaited_offset = image.position.offset.0;
        }
        has_new
    }
}

impl BucketOwner {
    pub fn start(access: Arc<BucketAccess>, url: String, backup_key: Option<Secret>, keeps_permit: bool) -> Arc<Self> {
        let owner = Arc::new(Self {
            access,
            url,
            backup_key,
            keeps_permit,
            term: Mutex::default(),
            content_reads: ContentReads::default(),
            purge_wanted: Notify::new(),
        });
        let admin: Arc<dyn BucketAdmin> = owner.clone();
        owner.access.controller.set_bucket_admin(Arc::downgrade(&admin));
        owner.access.spawn("bucket owner", Box::pin(owner.clone().keep_ownership()));
        owner.access.spawn("metadata backups", Box::pin(owner.clone().keep_backups()));
        owner.access.spawn("deleted topics", Box::pin(owner.clone().keep_topics()));
        owner.access.spawn("lost partitions", Box::pin(owner.clone().report_lost_partitions()));
        owner
    }

    /// The generation in which this controller may write or delete now.
    pub fn generation(&self) -> Option<u32> {
        self.access.tier.permit.generation().ok().filter(|_| self.is_owner())
    }

    pub fn is_owner(&self) -> bool {
        matches!(self.term.lock().outcome, Some((Step::Own(_), until)) if self.access.now() < until)
    }

    pub fn poll_interval(&self) -> Duration {
        (self.access.lease / 4).min(POLL_INTERVAL_MAX)
    }

    /// Logs a new failure, and keeps it for [`Self::problems`].
    pub fn note(&self, duty: Duty, result: Result<(), String>) {
        let failure = &mut self.term.lock().failures[duty as usize];
        let Err(reason) = result else { return *failure = None };
        if failure.as_ref().is_none_or(|(_, earlier)| !env::objects::is_same_failure(earlier, &reason)) {
            tracing::warn!("{reason}");
        }
        *failure = Some((failure.as_ref().map_or(self.access.now(), |(since, _)| *since), reason));
    }

    pub fn failure(&self, duty: Duty) -> Option<String> {
        self.term.lock().failures[duty as usize].as_ref().map(|(_, reason)| reason.clone())
    }

    /// The failures that have lasted for half a lease. A standby controller has none.
    pub fn problems(&self) -> Vec<String> {
        let (term, now) = (self.term.lock(), self.access.now());
        let lasting = term.failures.iter().flatten().filter(|(since, _)| now >= *since + self.access.lease / 2);
        lasting.map(|(_, reason)| reason.clone()).collect()
    }

    async fn keep_ownership(self: Arc<Self>) {
        let access = &self.access;
        let mut rounds = Rounds {
            writer: TokenWriter::new(access.lease),
            is_probed: false,
            restorable: BTreeSet::new(),
            awaited_offset: 0,
        };
        let (mut handled, mut due_at) = (None, Instant(0));
        loop {
            match access.controller.bucket_view().await {
                Ok(mut view) if view.hold.is_none() => {
                    let new_backup = {
                        let mut term = self.term.lock();
                        term.since.get_or_insert(access.now());
                        term.new_backup
                    };
                    let has_deletion = rounds.note_deletions(&access.controller.image());
                    if has_deletion || handled != Some((view.clone(), new_backup)) || access.now() >= due_at {
                        let outcome = self.round(&mut rounds, &mut view).await;
                        due_at = match outcome {
                            Ok(Some(Step::Own(due_at))) => due_at,
                            Ok(None) => access.now(),
                            _ => access.now() + access.lease / 6,
                        };
                        handled = Some((view, new_backup));
                        self.note(Duty::Tokens, outcome.map(drop));

                        // If another controller has become active, it does this.
                        _ = access.controller.commit_configs(Box::new(Image::released_defaults)).await;
                    }
                }
                _ => {
                    handled = None;
                    *self.term.lock() = Term::default();
                    self.set_permit(Ownership::Unknown("This controller does not write to the bucket.".to_owned()));
                }
            }
            access.sleep(self.poll_interval()).await;
        }
    }

    /// Reads `owner`, and takes steps until none is left or a second write would be needed, which returns `None`.
    async fn round(&self, rounds: &mut Rounds, view: &mut BucketView) -> Result<Option<Step>, String> {
        let access = &self.access;
        let unreadable = |error: ObjectError| format!("The controller cannot read the owner of {}. {error}", self.url);
        let refused = |error: ErrorCode| format!("The controller cannot reserve producer ids: {}.", error.name());
        let (mut found, mut read) = access.read_owner().await.map_err(unreadable)?;
        let mut written = None;
        loop {
            let new_backup = self.remember(found.as_ref());
            let owner = found.as_ref().and_then(|found| found.owner.as_ref());
            if let Some(other) = owner.filter(|owner| !view.ownership.knows(owner.token)) {
                access.controller.skip_producer_ids(other.producer_id_ceiling).await.map_err(refused)?;
            }
            let is_awaited = read.token.is_ok_and(|token| token.offset < rounds.awaited_offset);
            let step = rounds.writer.step(view, read, new_backup.is_some() || is_awaited);
            if matches!(step, Step::NewToken(_) | Step::Write(_)) {
                match written {
                    Some(Err(error)) if matches!(step, Step::Write(_)) => {
                        // A store can stop honouring conditions, as Ceph does when versioning is switched on.
                        rounds.is_probed &= error != ObjectError::ConditionFailed;
                        return Err(format!("The controller cannot write its token to {}. {error}", self.url));
                    }
                    Some(_) => return Ok(None),
                    None if rounds.is_probed => {}
                    None => access.tier.bucket.probe().await?,
                }
                rounds.is_probed = true;
            }
            let next = match step {
                Step::Commit(next) => next,
                Step::NewToken(generation) => self.with_new_token(view.ownership, generation),
                Step::Write(token) => {
                    let ceiling = access.controller.producer_id_ceiling().await.map_err(refused)?;
                    let (owner, version) =
                        (self.next_owner(token, found.as_ref(), new_backup, ceiling), found.map(|it| it.version));
                    written = Some(owner.write(&access.tier.bucket, &access.cluster_id, version.as_ref()).await);
                    (found, read) = access.read_owner().await.map_err(unreadable)?;
                    continue;
                }
                Step::Own(_) | Step::Wait | Step::NotOwner(_) => {
                    self.conclude(step, &view.ownership, read.began + access.lease);
                    return Ok(Some(step));
                }
            };
            match access.controller.commit_ownership(view.ownership, next).await {
                Ok(committed) => view.ownership = committed,
                // A claim has changed the metadata, or another controller is active.
                Err(ErrorCode::InvalidUpdateVersion | ErrorCode::NotController) => return Ok(None),
                Err(error) => return Err(format!("The controller cannot commit its token: {}.", error.name())),
            }
        }
    }

    /// Keeps what a read has found, and returns the backup that is still to be named.
    fn remember(&self, found: Option<&FoundOwner>) -> Option<BackupEntry> {
        let mut term = self.term.lock();
        term.found = found.cloned();
        let owner = found.and_then(|found| found.owner.as_ref());
        term.new_backup.take_if(|backup| owner.is_some_and(|owner| owner.has_reached(backup.id)));
        term.new_backup
    }

    /// The controller fills in the offset.
    pub fn with_new_token(&self, ownership: BucketOwnership, generation: u32) -> BucketOwnership {
        let random = self.access.tier.env.rng.next_u64().max(drill::TOKEN_RANDOM + 1);
        BucketOwnership { pending: Some(Token { generation, offset: 0, random }), ..ownership }
    }

    /// A claim keeps the backups of the earlier owner too, until they expire.
    fn next_owner(
        &self,
        token: Token,
        found: Option<&FoundOwner>,
        new_backup: Option<BackupEntry>,
        producer_id_ceiling: i64,
    ) -> Owner {
        let earlier = found.and_then(|found| found.owner.as_ref()).into_iter().flat_map(|owner| &owner.backups);
        let mut owner = Owner { token, backups: earlier.copied().chain(new_backup).collect(), producer_id_ceiling };
        let may_have_strays = self.term.lock().strays.as_ref().is_none_or(|(count, _)| *count > 0);
        owner.drop_old_backups(self.delete_cutoff_ms().unwrap_or(i64::MIN), may_have_strays);
        owner
    }

    /// How long the objects of deleted topics and replaced backups stay. It outlasts the permits of their last writers.
    pub fn delete_delay_ms(&self) -> i64 {
        let delay = self.access.tier.settings().delete_delay.max(self.access.lease * 2);
        i64::try_from(delay.as_millis()).unwrap_or(i64::MAX)
    }

    /// What has been waiting since before this time may be deleted. A delay that was just lowered does not count yet.
    pub fn delete_cutoff_ms(&self) -> Option<i64> {
        Some(
            self.access
                .tier
                .permit
                .expiry_ms()?
                .saturating_sub(self.delete_delay_ms().max(self.access.tier.delete_delay_ms())),
        )
    }

    fn conclude(&self, step: Step, ownership: &BucketOwnership, until: Instant) {
        let generation = ownership.generation();
        let earlier = self.term.lock().outcome.replace((step, until)).map(|(step, _)| step);
        let is_new = earlier.is_none_or(|earlier| std::mem::discriminant(&earlier) != std::mem::discriminant(&step));
        self.set_permit(match step {
            Step::Own(_) => Ownership::Owner { generation, until },
            Step::NotOwner(loss) => Ownership::NotOwner(drill::describe_loss(ownership, loss)),
            _ => Ownership::Unknown(WAITS_FOR_COPIES.to_owned()),
        });
        match step {
            _ if !is_new => {}
            Step::Own(_) => tracing::info!(url = self.url, generation, "this cluster owns the bucket"),
            Step::NotOwner(_) if drill::is_drill(ownership) => tracing::info!(url = self.url, "{}", drill::READS_ONLY),
            Step::NotOwner(loss) => tracing::error!(url = self.url, "{}", drill::describe_loss(ownership, loss)),
            _ => tracing::info!("{WAITS_FOR_COPIES}"),
        }
    }

    fn set_permit(&self, ownership: Ownership) {
        if self.keeps_permit {
            self.access.tier.permit.set(ownership);
        }
    }
}
