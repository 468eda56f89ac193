//! An object store in a directory, which several processes may share. Each object is a plain file with exactly its bytes.
//! A write goes to a temporary file, and is renamed under the directory's lock, where its condition is checked.
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use env::disk::Lock;
use env::objects::{Condition, ListedObject, Listing, Object, ObjectError, StoreSettings, Version, check_key};
use env::sync::Mutex;
use env::{BoxFuture, Env, File, Next, Objects, OpenOptions, Worker, WorkerHandle};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{mpsc, oneshot};

/// The subdirectory with the lock and the temporary files.
const PRIVATE: &str = ".ottla";
const LOCK: &str = "lock";
const LOCK_RETRY: Duration = Duration::from_millis(2);
const LOCK_WAIT_MAX: Duration = Duration::from_secs(4);
/// The age at which a temporary file counts as left behind by a crash.
const LEFTOVER_AGE_MS: i64 = 3600 * 1000;
const PAGE_OBJECTS_MAX: usize = 1000;
const QUEUED_JOBS_MAX: usize = 4;
/// A version is a hash of the content. A larger object has none, and cannot be replaced conditionally.
const VERSIONED_BYTES_MAX: u64 = 4 << 20;

/// The future of a job runs on the worker. It is pending after each write or sync, which ends the worker's step.
type Job = BoxFuture<()>;

pub(crate) struct DirectoryStore(Arc<Queues>);

struct Queues {
    directory: Arc<Directory>,
    reads: mpsc::Sender<Job>,
    writes: mpsc::Sender<Job>,
    /// This field comes last, so that the worker wakes after the queues have closed.
    worker: WakeOnDrop,
}

struct WakeOnDrop(WorkerHandle);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.wake();
    }
}

impl DirectoryStore {
    pub(crate) fn open(env: &Env, settings: &StoreSettings) -> Result<Self, String> {
        let Some(root) = settings.url.strip_prefix("file://").filter(|path| path.starts_with('/')) else {
            return Err("The URL of a directory must have an absolute path, as in file:///var/lib/tier.".to_owned());
        };
        if let Some(name) = settings.options.keys().next() {
            return Err(format!("A store with a file:// URL has no options. Remove the option {name}."));
        }
        let directory = Arc::new(Directory { env: env.clone(), root: root.into(), is_blocked: Mutex::new(false) });
        let ((reads, read_jobs), (writes, write_jobs)) =
            (mpsc::channel(QUEUED_JOBS_MAX), mpsc::channel(QUEUED_JOBS_MAX));
        let worker = DiskWorker { directory: directory.clone(), reads: read_jobs, writes: write_jobs, write: None };
        let worker = WakeOnDrop(env.spawn.worker("directory-store", Box::new(worker)));
        Ok(Self(Arc::new(Queues { directory, reads, writes, worker })))
    }

    fn submit<T: Send + 'static>(
        &self,
        is_write: bool,
        work: BoxFuture<Outcome<T>>,
    ) -> BoxFuture<Result<T, ObjectError>> {
        let queues = self.0.clone();
        Box::pin(async move {
            let (reply, replied) = oneshot::channel();
            let directory = queues.directory.clone();
            let job = Box::pin(async move {
                if !reply.is_closed() {
                    let result = work.await.map_err(|failure| directory.explain(failure));
                    let _ = reply.send(result);
                }
            });
            let _ = if is_write { &queues.writes } else { &queues.reads }.send(job).await;
            queues.worker.0.wake();
            replied.await.unwrap_or_else(|_| Err(ObjectError::OutcomeUnknown("The node is stopping.".to_owned())))
        })
    }
}

impl Objects for DirectoryStore {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BoxFuture<Result<Object, ObjectError>> {
        let (directory, key) = (self.0.directory.clone(), key.to_owned());
        self.submit(false, Box::pin(async move { directory.get(&key, range) }))
    }

    fn put(&self, key: &str, body: Vec<Bytes>, condition: Condition) -> BoxFuture<Result<Version, ObjectError>> {
        let (directory, key) = (self.0.directory.clone(), key.to_owned());
        self.submit(true, Box::pin(async move { directory.put(&key, &body, &condition).await }))
    }

    fn list(&self, prefix: &str, page: Option<String>) -> BoxFuture<Result<Listing, ObjectError>> {
        let (directory, prefix) = (self.0.directory.clone(), prefix.to_owned());
        self.submit(false, Box::pin(async move { directory.list(&prefix, &page.unwrap_or_default()) }))
    }

    fn delete(&self, key: &str) -> BoxFuture<Result<(), ObjectError>> {
        let (directory, key) = (self.0.directory.clone(), key.to_owned());
        self.submit(true, Box::pin(async move { directory.delete(&key).await }))
    }
}

struct DiskWorker {
    directory: Arc<Directory>,
    reads: mpsc::Receiver<Job>,
    writes: mpsc::Receiver<Job>,
    write: Option<Job>,
}

impl Worker for DiskWorker {
    /// Serves one read, which is never pending, and advances the current write.
    fn step(&mut self) -> Next {
        let context = &mut Context::from_waker(Waker::noop());
        let has_read = self.reads.try_recv().is_ok_and(|mut read| read.as_mut().poll(context).is_ready());
        let mut write = match self.write.take().map_or_else(|| self.writes.try_recv(), Ok) {
            Ok(write) => write,
            Err(_) if has_read => return Next::Again,
            Err(TryRecvError::Disconnected) => return Next::Stop,
            Err(TryRecvError::Empty) => return Next::Idle,
        };
        if write.as_mut().poll(context).is_pending() {
            self.write = Some(write);
        }
        match std::mem::take(&mut *self.directory.is_blocked.lock()) && !has_read {
            true => Next::At(self.directory.env.clock.now() + LOCK_RETRY),
            false => Next::Again,
        }
    }
}

enum Failure {
    Disk(io::Error),
    Object(ObjectError),
}

type Outcome<T> = Result<T, Failure>;

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

impl From<ObjectError> for Failure {
    fn from(error: ObjectError) -> Self {
        Self::Object(error)
    }
}

struct Directory {
    env: Env,
    root: PathBuf,
    /// Whether the current write waits for another process to release the lock.
    is_blocked: Mutex<bool>,
}

impl Directory {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Outcome<Object> {
        let path = self.path(key)?;
        let file = self.file(&path)?.ok_or(ObjectError::NotFound)?;
        let size_bytes = file.len()?;
        let range = range.map_or(0..size_bytes, |range| range.start.min(size_bytes)..range.end.min(size_bytes));
        let bytes = read(&*file, range)?;
        let mut version = Version(String::new());
        if bytes.len() as u64 == size_bytes {
            version = version_of(std::slice::from_ref(&bytes));
            // The writer may not have synced its rename yet, and a reader must not act on what a power loss can undo.
            // A read-only file system may refuse the sync.
            let _ = self.env.disk.sync_dir(path.parent().unwrap_or(&self.root));
        }
        Ok(Object { bytes, version, modified_ms: file.modified_ms()? })
    }

    async fn put(&self, key: &str, body: &[Bytes], condition: &Condition) -> Outcome<Version> {
        let path = self.path(key)?;
        let temporary = self.private()?.join(format!("{:016x}.tmp", self.env.rng.next_u64()));
        let mut result = self.write_temporary(&temporary, body).await;
        if result.is_ok() {
            result = self.install(&temporary, &path, condition).await;
        }
        if result.is_err() {
            let _ = self.env.disk.remove_file(&temporary);
        }
        result.map(|()| version_of(body))
    }

    async fn write_temporary(&self, path: &Path, body: &[Bytes]) -> Outcome<()> {
        let file = self.env.disk.open(path, OpenOptions::CREATE_NEW)?;
        self.remove_leftovers(file.modified_ms()?);
        file.write_all_at(&body.iter().map(|part| IoSlice::new(part)).collect::<Vec<_>>(), 0)?;
        end_step().await;
        file.sync_data()?;
        end_step().await;
        Ok(())
    }

    async fn install(&self, temporary: &Path, path: &Path, condition: &Condition) -> Outcome<()> {
        let (disk, _lock) = (&self.env.disk, self.lock().await?);
        let current = self.file(path)?;
        let holds = match (condition, &current) {
            (Condition::Always, _) => true,
            (Condition::IfAbsent, current) => current.is_none(),
            (Condition::IfVersion(_), None) => false,
            (Condition::IfVersion(_), Some(file)) if file.len()? > VERSIONED_BYTES_MAX => {
                let text = format!("{} is too large for a conditional write.", path.display());
                return Err(ObjectError::Refused(text).into());
            }
            (Condition::IfVersion(version), Some(file)) => *version == version_of(&[read(&**file, 0..file.len()?)?]),
        };
        if !holds {
            return Err(ObjectError::ConditionFailed.into());
        }
        if current.is_none() {
            // A directory that exists is synced too, since a killed process may have created it.
            for directory in self.parents(path).into_iter().rev() {
                self.create_dir(directory)?;
                disk.sync_dir(directory.parent().unwrap_or(&self.root))?;
                end_step().await;
            }
        }
        disk.rename(temporary, path)?;
        end_step().await;
        Ok(disk.sync_dir(path.parent().unwrap_or(&self.root))?)
    }

    async fn delete(&self, key: &str) -> Outcome<()> {
        let (disk, path) = (&self.env.disk, self.path(key)?);
        let _lock = self.lock().await?;
        if self.file(&path)?.is_none() {
            return Ok(());
        }
        disk.remove_file(&path)?;
        end_step().await;
        disk.sync_dir(path.parent().unwrap_or(&self.root))?;
        let _ = self.parents(&path).into_iter().try_for_each(|directory| disk.remove_dir(directory));
        Ok(())
    }

    fn list(&self, prefix: &str, after: &str) -> Outcome<Listing> {
        self.env.disk.real_path(&self.root)?;
        let (mut objects, mut prefix) = (Vec::new(), prefix.trim_end_matches('/').to_owned());
        if !prefix.is_empty() {
            self.path(&prefix)?;
            prefix.push('/');
        }
        // The keys to visit, the least one last. That of a directory ends with `/`, or is empty.
        let mut unvisited = vec![prefix];
        while objects.len() < PAGE_OBJECTS_MAX
            && let Some(key) = unvisited.pop()
        {
            let path = self.root.join(&key);
            if key.is_empty() || key.ends_with('/') {
                let entries = match self.env.disk.read_dir(&path) {
                    Err(error) if is_absent(&error) => continue,
                    entries => entries?,
                };
                let first = unvisited.len();
                for entry in entries.iter().filter(|entry| entry.name != PRIVATE) {
                    let key = format!("{key}{}{}", entry.name, if entry.is_dir { "/" } else { "" });
                    if key.as_str() > after || entry.is_dir && after.starts_with(&key) {
                        unvisited.push(key);
                    }
                }
                unvisited[first..].sort();
                unvisited[first..].reverse();
            } else if let Some(file) = self.file(&path)? {
                objects.push(ListedObject { key, size_bytes: file.len()?, modified_ms: file.modified_ms()? });
            }
        }
        let next = objects.last().filter(|_| !unvisited.is_empty()).map(|last| last.key.clone());
        Ok(Listing { objects, next })
    }

    fn path(&self, key: &str) -> Result<PathBuf, ObjectError> {
        check_key(key)?;
        match key.split('/').any(|part| part == PRIVATE) {
            true => Err(ObjectError::Refused(format!("The key {key:?} has the reserved name {PRIVATE}."))),
            false => Ok(self.root.join(key)),
        }
    }

    /// The directories between an object and the root, the innermost first.
    fn parents<'a>(&self, path: &'a Path) -> Vec<&'a Path> {
        path.ancestors().skip(1).take_while(|directory| *directory != self.root).collect()
    }

    fn file(&self, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        match self.env.disk.open(path, OpenOptions::READ) {
            Err(error) if is_absent(&error) => Ok(None),
            opened => opened.map(Some),
        }
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        match self.env.disk.create_dir(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            created => created,
        }
    }

    fn private(&self) -> io::Result<PathBuf> {
        let path = self.root.join(PRIVATE);
        self.create_dir(&path).map(|()| path)
    }

    async fn lock(&self) -> Outcome<Box<dyn Lock>> {
        let (private, until) = (self.private()?, self.env.clock.now() + LOCK_WAIT_MAX);
        while self.env.clock.now() < until {
            match self.env.disk.lock(&private, LOCK) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => *self.is_blocked.lock() = true,
                locked => return Ok(locked?),
            }
            end_step().await;
        }
        Err(ObjectError::OutcomeUnknown(format!("Another process holds {}.", private.join(LOCK).display())).into())
    }

    fn remove_leftovers(&self, now_ms: i64) {
        let private = self.root.join(PRIVATE);
        for entry in self.env.disk.read_dir(&private).unwrap_or_default().iter().filter(|entry| entry.name != LOCK) {
            let path = private.join(&entry.name);
            let modified_ms = self.env.disk.open(&path, OpenOptions::READ).and_then(|file| file.modified_ms());
            if modified_ms.is_ok_and(|modified_ms| modified_ms < now_ms - LEFTOVER_AGE_MS) {
                let _ = self.env.disk.remove_file(&path);
            }
        }
    }

    /// A missing root is a missing bucket, for example a volume that is not mounted. It must not look like an empty one.
    fn explain(&self, failure: Failure) -> ObjectError {
        let root = self.root.display();
        let is_missing = || self.env.disk.read_dir(&self.root).is_err_and(|error| is_absent(&error));
        match failure {
            Failure::Disk(_) | Failure::Object(ObjectError::NotFound) if is_missing() => ObjectError::Refused(format!(
                "The directory {root} does not exist. Create or mount it, or correct the store's URL."
            )),
            Failure::Disk(error)
                if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem) =>
            {
                ObjectError::Refused(format!("This process may not use the directory {root}: {error}."))
            }
            Failure::Disk(error) => ObjectError::OutcomeUnknown(format!("The directory {root} has failed: {error}.")),
            Failure::Object(error) => error,
        }
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
}

fn read(file: &dyn File, range: Range<u64>) -> io::Result<Bytes> {
    let mut bytes = vec![0; range.end.saturating_sub(range.start) as usize];
    let read = file.read_at(&mut bytes, range.start)?;
    bytes.truncate(read);
    Ok(bytes.into())
}

/// This is not a CRC, since all objects that end with their own CRC would have the same one.
fn version_of(body: &[Bytes]) -> Version {
    match body.iter().map(|part| part.len() as u64).sum::<u64>() {
        0..=VERSIONED_BYTES_MAX => Version(format!("{:016x}", twox_hash::XxHash3_64::oneshot(&body.concat()))),
        _ => Version(String::new()),
    }
}

async fn end_step() {
    let mut has_ended = false;
    std::future::poll_fn(|_| if std::mem::replace(&mut has_ended, true) { Poll::Ready(()) } else { Poll::Pending })
        .await
}
