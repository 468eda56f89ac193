//! The faults that are injected into a single broker, and its restarts after them.
use std::ops::Range;
use std::time::Duration;

use env::sim::Host;
use env::sim::disk::{self, Call};

use super::{FREE_BYTES_MIN, SingleBrokerRun, connect};
use crate::single_broker::broker::BrokerSetup;

/// A fault of the single broker. Every fault ends with the broker's process stopped.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    Kill,
    /// The process is killed in the middle of a disk operation.
    KillInCall,
    PowerLoss,
    /// Power fails in the middle of one of the next disk operations.
    PowerLossInCall,
    CleanStop,
    /// A sync fails, and the kernel marks its pages as clean. Then the process is killed, or power fails.
    SyncError,
    /// A write fails, and later the process ends.
    WriteError,
    /// Some reads of segments fail, and then the process ends.
    ReadError,
    /// The disk is full, or nearly, for some time.
    DiskFull,
    /// One of two log directories fails until the next restart.
    DirectoryLost,
    /// One of two log directories is full for some time.
    DirectoryFull,
}

impl Fault {
    /// Whether the fault may hit a broker during startup. The other faults would legitimately make startup fail.
    pub(super) fn may_hit_startup(self) -> bool {
        use Fault::{Kill, KillInCall, PowerLoss, PowerLossInCall};
        matches!(self, Kill | KillInCall | PowerLoss | PowerLossInCall)
    }
}

pub(super) const FAULTS: [Fault; 15] = [
    Fault::Kill,
    Fault::KillInCall,
    Fault::KillInCall,
    Fault::PowerLoss,
    Fault::PowerLossInCall,
    Fault::PowerLossInCall,
    Fault::PowerLossInCall,
    Fault::PowerLossInCall,
    Fault::PowerLossInCall,
    Fault::CleanStop,
    Fault::SyncError,
    Fault::SyncError,
    Fault::WriteError,
    Fault::ReadError,
    Fault::DiskFull,
];
/// The additional faults of runs with two log directories.
pub(super) const LOG_DIR_FAULTS: [Fault; 3] = [Fault::DirectoryLost, Fault::DirectoryLost, Fault::DirectoryFull];
/// The disk operations, with path fragments, during which the process may crash.
const CALLS: &[(Call, &str)] = &[
    (Call::Write, "/lane/"),
    (Call::Write, "/lane/"),
    (Call::SyncData, "/lane/"),
    (Call::SyncData, "/lane/"),
    (Call::Write, ".log"),
    (Call::SyncData, ".log"),
    (Call::CreateFile, ".log"),
    (Call::SyncDir, "/data/"),
    (Call::RemoveFile, ".log"),
    (Call::Write, "checkpoint-"),
    (Call::SyncData, "checkpoint-"),
    (Call::Write, "/metadata/"),
];
/// The disk operations during which a starting process may crash.
const CALLS_OF_A_START: &[(Call, &str)] = &[
    (Call::Write, "/lane/"),
    (Call::SyncData, "/lane/"),
    (Call::Write, ".log"),
    (Call::SyncData, ".log"),
    (Call::SetLen, ".log"),
    (Call::SyncDir, "/data"),
];
/// The free space of a disk that is not full.
const FREE_BYTES: u64 = 1 << 40;
/// A clean shutdown must finish within this time.
const STOP_MAX: Duration = Duration::from_secs(5);

impl SingleBrokerRun {
    pub(super) async fn inject(&mut self, fault: Fault) {
        self.world.note(&format!("{fault:?}"));
        if !fault.may_hit_startup() {
            drop(connect(&self.world.env(), self.address()).await.expect("a broker that serves"));
            // The broker accepts connections before its startup is complete.
            assert!(self.broker.process.starts().await, "the broker does not start");
        }
        self.move_before(fault).await;
        match fault {
            Fault::Kill => self.broker.machine.kill(),
            Fault::KillInCall => {
                let (call, part) = *self.chance.pick(CALLS);
                self.broker.machine.kill_in_call(call, part, self.chance.in_range(0..8));
                if self.ended_by(Duration::from_secs(2), Host::kill).await {
                    self.shared.met("crash: killed inside the call");
                }
            }
            Fault::PowerLoss => self.broker.machine.power_loss(),
            Fault::PowerLossInCall => {
                self.plan_power_loss(60, CALLS);
                if self.ended_by(Duration::from_secs(2), Host::power_loss).await {
                    self.shared.met("crash: power lost inside the call");
                }
            }
            Fault::CleanStop => {
                let patience = self.world.sleep(STOP_MAX);
                tokio::select! {
                    biased;
                    () = self.broker.process.stop() => {}
                    () = patience => panic!("the broker does not stop"),
                }
                self.broker.machine.kill();
            }
            Fault::SyncError => {
                let part = *self.chance.pick(&["/lane/", "/lane/", "/lane/", ".log", "checkpoint-"]);
                let fault = disk::Fault::input_output(Call::SyncData).on_path(part);
                self.broker.machine.disk().inject(fault.after(self.chance.in_range(0..4)));
                self.sleep_ms(1..150).await;
            }
            Fault::WriteError => {
                let part = *self.chance.pick(&[".log", ".log", "/lane/"]);
                let fault = disk::Fault::input_output(Call::Write).on_path(part);
                self.broker.machine.disk().inject(fault.after(self.chance.in_range(0..6)));
                self.sleep_ms(1..150).await;
            }
            Fault::ReadError => {
                let fault = disk::Fault::input_output(Call::Read).on_path(".log");
                self.broker.machine.disk().inject(fault.times(self.chance.in_range(1..6)));
                self.sleep_ms(1..150).await;
            }
            Fault::DiskFull => {
                let disk = self.broker.machine.disk();
                disk.set_free_bytes(self.chance.in_range(0..FREE_BYTES_MIN * 2));
                self.sleep_ms(100..3_000).await;
                if self.chance.happens(0.5) {
                    // The broker must recover without a restart once space is free.
                    disk.set_free_bytes(FREE_BYTES);
                    self.sleep_ms(10..1_500).await;
                } else {
                    self.shared.met("crash: while the disk was full");
                }
            }
            Fault::DirectoryLost => self.lose_directory().await,
            Fault::DirectoryFull => self.fill_directory().await,
        }
        self.end(fault);
        self.bring_back();
        self.broker.machine.disk().set_free_bytes(FREE_BYTES);
    }

    /// Ends the process unless the fault has already done so, and tells the checker whether power was lost.
    fn end(&mut self, fault: Fault) {
        let lost_power = match fault {
            Fault::Kill | Fault::KillInCall | Fault::CleanStop => false,
            Fault::PowerLoss | Fault::PowerLossInCall => true,
            _ => self.crash(),
        };
        let counter = match fault {
            Fault::Kill | Fault::KillInCall => &mut self.summary.kills,
            Fault::CleanStop => &mut self.summary.clean_stops,
            Fault::PowerLoss | Fault::PowerLossInCall => &mut self.summary.power_losses,
            Fault::SyncError => &mut self.summary.sync_errors,
            Fault::WriteError => &mut self.summary.write_errors,
            Fault::ReadError => &mut self.summary.read_errors,
            Fault::DiskFull => &mut self.summary.full_disks,
            Fault::DirectoryLost | Fault::DirectoryFull => &mut self.summary.directories_failed,
        };
        *counter += 1;
        self.went_down(lost_power);
    }

    /// Randomly kills the process or cuts the power. Returns whether it has cut the power.
    pub(super) fn crash(&mut self) -> bool {
        let lost_power = self.chance.happens(0.5);
        if lost_power {
            self.broker.machine.power_loss()
        } else {
            self.broker.machine.kill()
        }
        lost_power
    }

    pub(super) fn went_down(&mut self, lost_power: bool) {
        self.lost_power = lost_power;
        self.shared.checker().broker_history.went_down(0, lost_power.then(|| self.shared.now()));
    }

    pub(super) async fn sleep_ms(&mut self, span: Range<u64>) {
        let span = Duration::from_millis(self.chance.in_range(span));
        self.world.sleep(span).await;
    }

    /// Schedules a power loss within the next `calls` disk operations, or in an operation of one of these `kinds`.
    fn plan_power_loss(&mut self, calls: u64, kinds: &[(Call, &str)]) {
        if self.chance.happens(0.5) {
            self.broker.machine.power_loss_in(self.chance.in_range(0..calls));
        } else {
            let (call, part) = *self.chance.pick(kinds);
            self.broker.machine.power_loss_in_call(call, part, self.chance.in_range(0..4));
        }
    }

    /// Waits for the scheduled crash and returns true. If it does not happen in time, calls `end` and returns false.
    async fn ended_by(&self, patience: Duration, end: impl FnOnce(&Host)) -> bool {
        let patience = self.world.sleep(patience);
        tokio::select! {
            biased;
            () = self.broker.machine.down() => true,
            () = patience => {
                end(&self.broker.machine);
                false
            }
        }
    }

    /// Restarts the broker until it stays up. Power or reads may fail again during recovery.
    pub(super) async fn start_again(&mut self) {
        let mut crashes = 0;
        loop {
            let pause = Duration::from_micros(self.chance.in_range(0..30_000));
            self.world.sleep(pause).await;
            self.broker.machine.boot();
            if self.chance.happens(0.2) {
                let by_ms = self.chance.in_range(0..2_000) as i64 - 1_000;
                self.broker.machine.jump_wall_ms(by_ms);
                self.shared.checker().wall_jumps(by_ms);
            }
            match self.chance.in_range(0..100) {
                0..10 => {
                    if self.starts_although_a_read_fails().await {
                        return;
                    }
                }
                10..40 => {
                    self.plan_power_loss(25, CALLS_OF_A_START);
                    let excuse = sim_cluster::excuse_errors_from_now("acknowledged records are missing on this disk");
                    self.start();
                    if self.ended_by(Duration::from_millis(500), Host::power_loss).await {
                        // A recovery that has lost its power finds no file. The next start reports any real loss.
                        excuse();
                        self.shared.met("crash: inside a start");
                        crashes += 1;
                        if crashes == 2 {
                            self.shared.met("crash: inside a start, twice in a row");
                        }
                        if !self.lost_power {
                            self.shared.met("crash: inside a start after a kill");
                        }
                    }
                    self.end(Fault::PowerLossInCall);
                }
                _ => {
                    self.start();
                    return;
                }
            }
        }
    }

    pub(super) fn start(&mut self) {
        self.broker.process = self.setup.start(&self.broker.machine);
        self.shared.checker().broker_history.booted(0, self.broker.machine.disk());
    }

    /// Starts the broker with a failing disk read. It may refuse to start or leave that directory offline, but must not
    /// change any data. Returns whether it has started with all directories.
    async fn starts_although_a_read_fails(&mut self) -> bool {
        let part = *self.chance.pick(&["/lane/", "/lane/", "checkpoint-", ".log", "/metadata/", "meta.properties"]);
        let fault = disk::Fault::input_output(Call::Read).on_path(part);
        self.broker.machine.disk().inject(fault.after(self.chance.in_range(0..6)));
        let setup = BrokerSetup { may_be_refused: true, ..self.setup.clone() };
        self.broker.process = setup.start(&self.broker.machine);
        self.shared.checker().broker_history.booted(0, self.broker.machine.disk());
        let starts = self.broker.process.starts().await;
        if starts && !self.is_directory_offline().await {
            self.shared.met("start: a read failed, and it went well");
            return true;
        }
        self.shared.met(match starts {
            true => "start: a read failed, and a directory is offline",
            false => "start: a read failed, and it was refused",
        });
        self.end(Fault::ReadError);
        false
    }
}
