//! Reads a process's CPU time and peak memory.

use anyhow::Context;

/// CPU seconds of another process so far. Linux counts them in hundredths.
pub(crate) fn cpu_seconds_of(process: &str) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let user_and_system = after_name.split_whitespace().skip(11).take(2);
    Ok(user_and_system.map(str::parse::<f64>).sum::<Result<f64, _>>()? / 100.0)
}

/// CPU seconds of a process's main thread so far, to the nanosecond. Our functions and Postgres's
/// sessions do their work on that thread.
pub(crate) fn main_thread_cpu_seconds(process: &str) -> anyhow::Result<f64> {
    let schedstat = std::fs::read_to_string(format!("/proc/{process}/schedstat"))?;
    let (nanoseconds, _) = schedstat.split_once(' ').context("schedstat has three fields")?;
    Ok(nanoseconds.parse::<f64>()? / 1e9)
}

/// A process's peak resident memory in MiB. Linux only.
pub(crate) fn peak_rss_mib(process: &str) -> anyhow::Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib: f64 = line
        .and_then(|line| line.trim().strip_suffix(" kB"))
        .and_then(|number| number.trim().parse().ok())
        .ok_or_else(|| anyhow::anyhow!("/proc/{process}/status has no VmHWM"))?;
    Ok(kib / 1024.0)
}
