//! The database's own load generator with the relay's statements: what claim and mark could cost at best.

use anyhow::Context;
use outbox_store::{Schema, queries};
use tokio::process::Command;

use crate::cluster::{Cluster, program};
use crate::load::DESTINATION;

/// As the relay's transactions have them, but for the session: pgbench would send each by itself.
const GUARD: &str = "-c enable_seqscan=off -c enable_bitmapscan=off -c enable_sort=off -c enable_hashjoin=off \
                     -c enable_mergejoin=off -c enable_material=off -c jit=off";

/// Claims and marks so many messages by one client, in batches; messages a second.
pub(crate) async fn run(
    cluster: &Cluster,
    database: &str,
    n_messages: u64,
    batch: u64,
) -> anyhow::Result<f64> {
    let file = std::env::temp_dir().join(format!("outbox-bench-{}.sql", std::process::id()));
    std::fs::write(&file, script(batch)?)?;
    let port = cluster.port().to_string();
    let n_batches = (n_messages / batch).to_string();
    let output = Command::new(program("pgbench"))
        .args(["--no-vacuum", "--protocol=extended", "--client=1", "--transactions", &n_batches])
        .args(["--define=last=0"])
        .args(["--host=127.0.0.1", "--port", &port, "--username=postgres", "--file"])
        .args([file.as_os_str()])
        .arg(database)
        .env("PGOPTIONS", GUARD)
        .output()
        .await?;
    _ = std::fs::remove_file(&file);
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "pgbench: {errors}");
    let tps = text.lines().find_map(|line| line.strip_prefix("tps = "));
    let tps = tps.and_then(|rest| rest.split_whitespace().next()).context("pgbench told no tps")?;
    Ok(tps.parse::<f64>()? * batch as f64)
}

/// A claim that keeps the ids, and their mark. The token is computed in both, so that none is asked for.
fn script(batch: u64) -> anyhow::Result<String> {
    let token = "lpad(to_hex(:token::bigint), 32, '0')::uuid";
    let claim = statement("claim")?
        .replace("$1::uuid", token)
        .replace("$2::text", "'bench'")
        .replace("$3::bigint", "120000")
        .replace("$4::integer", "0")
        .replace("$5::integer", "1")
        .replace("$6::text[]", &format!("ARRAY['{DESTINATION}']"))
        .replace("$7::integer[]", &format!("ARRAY[{batch}]"))
        .replace("$8::bigint[]", "ARRAY[:last::bigint]")
        .replace("$9::bigint", "16777216")
        .replace("$10::boolean", "false");
    // The rows stay on the server; it reads their payloads, and returns only their ids and size.
    let (leased, result) =
        claim.rsplit_once("\nSELECT ").context("the claim ends with a SELECT")?;
    let mark = statement("mark_dispatched")?
        .replace("$1", token)
        .replace("$2::bigint[]", ":ids::bigint[]")
        .replace("$3::text[]", "ARRAY(SELECT gen_random_uuid()::text FROM unnest(:ids::bigint[]))");
    Ok(format!(
        "\\set token random(1, 9000000000000000000)\n\
         {leased}\nSELECT array_agg(id ORDER BY id) AS ids, max(id) AS last, sum(octet_length(payload)) AS n_bytes \
         FROM (SELECT {result}) AS claimed \\gset\n{mark};\n"
    ))
}

fn statement(name: &str) -> anyhow::Result<String> {
    let query =
        queries::ALL.iter().find(|query| query.name == name).context("a statement's name")?;
    Ok(query.render(&Schema::new("outbox".to_owned())?))
}
