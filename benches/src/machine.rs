//! The properties of this machine that move the figures most, and how busy it is.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use anyhow::Context;

use crate::cluster::Cluster;
use crate::numbers::{median, two_digits};

/// The size of a page of Postgres's write-ahead log.
const PAGE_BYTES: usize = 8_192;

const FLUSHES: usize = 200;

pub(crate) fn cpus() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// benches/origin.py reads the flush time from the end of this text.
pub(crate) async fn describe(cluster: &Cluster) -> anyhow::Result<String> {
    let processor = processor(&std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default());
    let server = cluster.client_of("postgres").await?;
    let version: String = server.query_one("SHOW server_version", &[]).await?.try_get(0)?;
    let version = version.split(' ').next().unwrap_or_default();
    let flush_ms = two_digits(flush_ms(&cluster.file("flush"))?);
    Ok(format!("{} CPUs ({processor}) and Postgres {version}; flush {flush_ms} ms", cpus()))
}

/// Every request to AWS is signed with SHA-256, so these instructions save the relay CPU time.
fn processor(cpuinfo: &str) -> String {
    let model = cpuinfo.lines().find_map(|line| line.strip_prefix("model name"));
    let model =
        model.and_then(|rest| rest.split_once(':')).map_or("unknown", |(_, name)| name.trim());
    // The flag's names on x86 and on Arm.
    let has_sha = cpuinfo.split_whitespace().any(|flag| flag == "sha_ni" || flag == "sha2");
    format!("{model}, {} SHA instructions", if has_sha { "with" } else { "without" })
}

/// The median time to overwrite one page and flush it to disk, as a commit does.
fn flush_ms(path: &Path) -> std::io::Result<f64> {
    let (file, mut times) = (File::create(path)?, Vec::new());
    for _ in 0..FLUSHES {
        let began = Instant::now();
        file.write_all_at(&[1; PAGE_BYTES], 0)?;
        file.sync_data()?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(times))
}

/// The time that all CPUs have spent since the machine started.
pub(crate) struct CpuTicks {
    all: f64,
    idle: f64,
}

impl CpuTicks {
    pub(crate) fn now() -> anyhow::Result<Self> {
        Self::parse(&std::fs::read_to_string("/proc/stat")?)
    }

    pub(crate) fn busy_share_since(&self, earlier: &Self) -> f64 {
        1.0 - (self.idle - earlier.idle) / (self.all - earlier.all)
    }

    /// The first line is the sum of all CPUs. Its fields after the eighth repeat earlier ones.
    fn parse(stat: &str) -> anyhow::Result<Self> {
        let fields = stat.split_whitespace().skip(1).take(8).map(str::parse);
        let ticks: Vec<f64> = fields.collect::<Result<_, _>>()?;
        let idle_and_iowait = ticks.get(3..5).context("/proc/stat has too few fields")?;
        Ok(Self { all: ticks.iter().sum(), idle: idle_and_iowait.iter().sum() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cpu_that_waits_for_the_disk_is_not_busy() -> anyhow::Result<()> {
        let earlier = CpuTicks::parse("cpu  100 0 100 100 100 0 0 0 0 0\ncpu0 1 2 3")?;
        let later = CpuTicks::parse("cpu  150 0 120 115 110 0 5 0 50 0\ncpu0 1 2 3")?;
        assert_eq!(two_digits(later.busy_share_since(&earlier)), "0.75");
        Ok(())
    }

    #[test]
    fn a_processor_is_named_with_or_without_sha_instructions() {
        let xeon = "model name\t: Xeon\nflags\t\t: sse2 avx2";
        assert_eq!(processor(xeon), "Xeon, without SHA instructions");
        assert_eq!(processor(&format!("{xeon} sha_ni")), "Xeon, with SHA instructions");
        assert_eq!(processor("Features\t: aes sha1 sha2"), "unknown, with SHA instructions");
    }
}
