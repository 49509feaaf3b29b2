//! Limits a process to a fraction of one core, as Lambda does, by stopping and continuing it.
//!
//! This imitates the kernel's CPU bandwidth control, which would need root. The process has a quota
//! for each period, can't save it up, and pays back an overrun.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// AWS documents that a function has one core at this size.
const MB_OF_A_CORE: u32 = 1_769;

/// An assumption, because AWS doesn't document it.
const PERIOD: Duration = Duration::from_millis(20);

/// How often a running process's CPU time is read.
const TICK: Duration = Duration::from_millis(2);

/// Lets a frozen process run, and freezes it again when dropped.
pub(super) struct Throttle {
    end: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Throttle {
    pub(super) fn start(process_id: i32, memory_mb: u32) -> Self {
        let pid = Pid::from_raw(process_id).expect("a process id is positive");
        let stats = File::open(format!("/proc/{process_id}/schedstat")).expect("this is Linux");
        let (end, ended) = mpsc::channel();
        let thread = thread::spawn(move || {
            if memory_mb < MB_OF_A_CORE {
                enforce_quota(pid, &stats, PERIOD * memory_mb / MB_OF_A_CORE, &ended);
            } else {
                _ = kill_process(pid, Signal::CONT);
                _ = ended.recv();
            }
            // The id of a process that has ended may belong to another by now.
            if cpu_time(&stats).is_some() {
                _ = kill_process(pid, Signal::STOP);
            }
        });
        Self { end, thread: Some(thread) }
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        _ = self.end.send(());
        _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Enforces the quota until `ended` fires or the process is gone.
fn enforce_quota(pid: Pid, stats: &File, quota: Duration, ended: &Receiver<()>) {
    let Some(used) = cpu_time(stats) else { return };
    // An event arrives at any moment of a period.
    let refill_at = Instant::now() + PERIOD.mul_f64(fastrand::f64());
    let mut budget = Budget { quota, limit: used + quota, refill_at };
    let mut is_running = false;
    while let Some(used) = cpu_time(stats) {
        let now = Instant::now();
        if is_running != budget.allows(used, now) {
            is_running = !is_running;
            _ = kill_process(pid, if is_running { Signal::CONT } else { Signal::STOP });
        }
        let wait = if is_running { TICK } else { budget.refill_at - now };
        if ended.recv_timeout(wait) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

/// The CPU time of the main thread, on which our functions do their work.
fn cpu_time(stats: &File) -> Option<Duration> {
    let mut line = [0; 64];
    let length = stats.read_at(&mut line, 0).ok()?;
    let nanoseconds = str::from_utf8(&line[..length]).ok()?.split(' ').next()?;
    nanoseconds.parse().ok().map(Duration::from_nanos)
}

struct Budget {
    quota: Duration,
    /// The process may run until its total CPU time reaches this.
    limit: Duration,
    refill_at: Instant,
}

impl Budget {
    fn allows(&mut self, used: Duration, now: Instant) -> bool {
        while now >= self.refill_at {
            self.limit = self.limit.min(used) + self.quota;
            self.refill_at += PERIOD;
        }
        used < self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_over_the_quota_carries_over_to_later_periods_but_unused_quota_does_not() {
        let (start, quota) = (Instant::now(), Duration::from_millis(3));
        let mut budget = Budget { quota, limit: quota, refill_at: start + PERIOD };
        assert!(!budget.allows(3 * quota, start + 2 * PERIOD));
        assert!(budget.allows(3 * quota, start + 3 * PERIOD));
        assert!(budget.allows(3 * quota, start + 100 * PERIOD));
        assert!(!budget.allows(4 * quota, start + 100 * PERIOD));
    }
}
