//! Layering: who may know what, read from the manifests.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

/// They promise no API.
const INTERNAL: [&str; 8] = [
    "outbox-advice",
    "outbox-function",
    "outbox-service",
    "outbox-runtime",
    "outbox-ops",
    "outbox-receivers",
    "outbox-sources",
    "outbox-cli",
];

/// A crate that only these packages may name. The tests and examples may name everything.
const ONLY_IN: &[(&str, &[&str])] = &[
    // outbox-consumer hands its user the transaction of the effect: that is the driver's.
    ("tokio-postgres", &["outbox-producer", "outbox-store", "outbox-runtime", "outbox-consumer"]),
    ("deadpool-postgres", &["outbox-store", "outbox-runtime", "outbox-consumer"]),
    ("sqlx", &["outbox-producer", "outbox-consumer"]),
    ("refinery", &["outbox-store"]),
    ("aws-sdk-sqs", &["outbox-publish", "outbox-wake"]),
    ("aws-sdk-eventbridge", &["outbox-publish", "outbox-receivers"]),
    ("aws-sdk-eventbridgev2", &["outbox-publish", "outbox-receivers"]),
    ("aws-sdk-cloudwatch", &["outbox-cli"]),
    ("aws-sdk-scheduler", &["outbox-cli"]),
    ("prometheus-client", &["outbox-service"]),
    ("aws-sdk-sns", &["outbox-publish", "outbox-receivers"]),
    ("aws-sdk-secretsmanager", &["outbox-runtime"]),
    ("aws-sigv4", &["outbox-runtime"]),
    ("aws-sdk-lambda", &["outbox-function", "outbox-cli"]),
    ("aws-sdk-s3", &["outbox-s3"]),
    ("outbox-s3", &["outbox-archive", "outbox-publish"]),
    ("lambda_runtime", &["relay", "purge", "admin"]),
    ("clap", &["outbox-cli", "outbox-ops"]),
    ("metrique-writer-format-emf", &["outbox-runtime"]),
    ("opentelemetry", &["outbox-runtime", "outbox-publish"]),
    ("opentelemetry_sdk", &["outbox-runtime"]),
    ("opentelemetry-otlp", &["outbox-runtime"]),
    ("outbox-archive", &["outbox-ops", "outbox-cli", "purge"]),
    (
        "outbox-publish",
        &[
            "outbox-engine",
            "outbox-function",
            "outbox-service",
            "relay",
            "outbox-ops",
            "outbox-sources",
            "outbox-cli",
            "outbox-admin",
        ],
    ),
    // The facades only keep released APIs, so nothing of ours may build on them.
    ("outbox-admin", &[]),
    ("outbox-lambda", &[]),
    ("outbox-relay", &[]),
    // A crate for users would promise whatever it exposes of an internal one. Only the facades do, and they are checked.
    (
        "outbox-runtime",
        &[
            "outbox-ops",
            "outbox-sources",
            "outbox-function",
            "outbox-service",
            "outbox-cli",
            "outbox-lambda",
            "relay",
            "purge",
            "admin",
        ],
    ),
    (
        "outbox-advice",
        &[
            "outbox-runtime",
            "outbox-sources",
            "outbox-ops",
            "outbox-function",
            "outbox-service",
            "outbox-cli",
            "relay",
            "purge",
            "admin",
        ],
    ),
    (
        "outbox-sources",
        &["outbox-ops", "outbox-function", "outbox-service", "outbox-cli", "purge", "admin"],
    ),
    ("outbox-receivers", &["outbox-ops", "outbox-cli"]),
    ("outbox-function", &["relay"]),
    ("outbox-service", &["outbox-cli"]),
    // Scheduling doesn't depend on the operator's verbs.
    ("outbox-ops", &["outbox-service", "outbox-cli", "outbox-admin", "relay", "purge", "admin"]),
    ("outbox-cli", &["outbox-admin"]),
];

/// The packages in `shared/` and `functions/`, each with the names of its normal dependencies.
fn manifests() -> BTreeMap<String, Vec<String>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let output = std::process::Command::new(env!("CARGO"))
        .args(["metadata", "--offline", "--no-deps", "--format-version", "1"])
        .current_dir(root)
        .output()
        .unwrap();
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let name = |of: &Value| of["name"].as_str().unwrap().to_owned();
    let is_product = |package: &&Value| {
        let path = Path::new(package["manifest_path"].as_str().unwrap());
        path.starts_with(root.join("shared")) || path.starts_with(root.join("functions"))
    };
    let packages = metadata["packages"].as_array().unwrap().iter().filter(is_product);
    let manifests = packages.map(|package| {
        let dependencies = package["dependencies"].as_array().unwrap().iter();
        (name(package), dependencies.filter(|of| of["kind"].is_null()).map(name).collect())
    });
    manifests.collect()
}

#[test]
fn each_crate_names_only_what_its_layer_may_know() {
    let manifests = manifests();
    for named in ONLY_IN.iter().flat_map(|(_, allowed)| *allowed) {
        assert!(manifests.contains_key(*named), "there is no package {named}");
    }
    for (package, dependencies) in &manifests {
        for (dependency, allowed) in ONLY_IN {
            let names_it = dependencies.iter().any(|d| d == *dependency);
            assert!(
                !names_it || allowed.contains(&package.as_str()),
                "{package} must not name {dependency}"
            );
        }
    }
}

/// The vocabulary has no I/O, no async, no clock and no randomness, so nothing that would bring them.
#[test]
fn the_vocabulary_is_pure() {
    assert_eq!(
        manifests()["outbox"],
        ["humantime", "serde", "serde_json", "sha2", "thiserror", "uuid"]
    );
}

/// All packages that a program is made of, as it is shipped: built by itself.
fn tree(package: &str) -> String {
    tree_of(&["--package", package])
}

fn tree_of(args: &[&str]) -> String {
    let tree = std::process::Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--edges", "normal", "--prefix", "none"])
        .args(args)
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .output()
        .unwrap();
    let tree = String::from_utf8(tree.stdout).unwrap();
    assert!(tree.contains("tokio-postgres"), "{tree}");
    tree
}

#[test]
fn the_producer_has_no_pool_migrator_or_aws_in_its_whole_tree() {
    let tree = tree("outbox-producer");
    for forbidden in ["deadpool", "refinery", "aws-", "outbox-store"] {
        assert!(!tree.contains(forbidden), "outbox-producer depends on {forbidden}");
    }
}

#[test]
fn the_operators_library_has_no_aws_in_its_whole_tree() {
    let tree = tree_of(&["--package", "outbox-admin", "--no-default-features"]);
    assert!(!tree.contains("aws-"), "{tree}");
}

#[test]
fn the_crates_require_each_other_in_the_version_of_the_workspace() {
    let ours =
        include_str!("../../../Cargo.toml").lines().filter(|line| line.starts_with("outbox"));
    for line in ours {
        let is_internal = INTERNAL.iter().any(|name| line.starts_with(name));
        let exactly = if is_internal { "=" } else { "" };
        let version = format!("version = \"{exactly}{}\"", env!("CARGO_PKG_VERSION"));
        assert!(line.contains(&version), "{line} needs {version}");
    }
}

/// Otherwise each edit in the command line would recompile these tests. Those that need `outbox-admin` are in `tests/facades`.
#[test]
fn these_tests_have_no_command_line_in_their_whole_tree() {
    let tree = tree("outbox-tests");
    assert!(!tree.contains("outbox-admin") && !tree.contains("outbox-cli"), "{tree}");
}

/// Purge can't send a message even by mistake.
#[test]
fn the_purge_has_no_publisher_in_its_whole_tree() {
    let tree = tree("purge");
    for forbidden in
        ["aws-sdk-sqs", "aws-sdk-sns", "aws-sdk-eventbridge", "outbox-publish", "outbox-engine"]
    {
        assert!(!tree.contains(forbidden), "purge depends on {forbidden}");
    }
}

/// Only what purges knows the archive; and the admin function no S3 at all, which is a large part of a program.
#[test]
fn the_relay_and_the_admin_function_have_no_archive_in_their_whole_tree() {
    for (package, forbidden) in [
        ("relay", &["outbox-archive"][..]),
        ("admin", &["outbox-archive", "outbox-s3", "aws-sdk-s3"]),
    ] {
        let tree = tree(package);
        for forbidden in forbidden {
            assert!(!tree.contains(forbidden), "{package} depends on {forbidden}");
        }
    }
}

/// A function has its role. How people sign in is for the command line.
#[test]
fn no_function_has_what_signs_people_in() {
    for package in ["relay", "purge", "admin"] {
        let tree = tree(package);
        for forbidden in ["aws-sdk-sso", "aws-sdk-signin"] {
            assert!(!tree.contains(forbidden), "{package} depends on {forbidden}");
        }
    }
}

#[test]
fn no_member_enables_the_feature_sqlx() {
    assert!(!tree_of(&["--workspace"]).lines().any(|line| line.starts_with("sqlx")));
}

#[test]
fn no_function_has_the_parser_of_the_command_line() {
    for package in ["relay", "purge", "admin"] {
        assert!(!tree(package).contains("clap"), "{package} depends on clap");
    }
}

/// What nobody asked for by the feature `otel` has nothing of it.
#[test]
fn no_function_has_opentelemetry_in_its_whole_tree_by_default() {
    for package in ["relay", "purge", "admin"] {
        let tree = tree(package);
        assert!(tree.contains("tracing-subscriber"), "{tree}");
        for forbidden in ["opentelemetry", "prost"] {
            assert!(!tree.contains(forbidden), "{package} depends on {forbidden}");
        }
    }
}

/// Cargo turns a feature on for a whole program: with this one `serde_json::Value` behaves differently in code that is not ours.
#[test]
fn no_crate_changes_how_its_users_programs_read_numbers() {
    let tree = tree_of(&["--workspace", "--format", "{p} {f}"]);
    assert!(tree.contains("raw_value"), "features are listed: {tree}");
    assert!(!tree.contains("arbitrary_precision"), "{tree}");
}

/// The lints of the workspace hold only in a crate that takes them over.
#[test]
fn no_crate_may_have_unsafe_code() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let workspace = std::fs::read_to_string(root.join("Cargo.toml")).unwrap();
    let lints = workspace.split("[workspace.lints.rust]\n").nth(1).unwrap();
    assert!(lints.lines().next() == Some("unsafe_code = \"forbid\""), "{lints}");

    let folders = ["shared", "functions", "examples"].map(|folder| root.join(folder));
    let crates = folders.iter().flat_map(|folder| std::fs::read_dir(folder).unwrap());
    let mut crates: Vec<_> = crates.map(|found| found.unwrap().path()).collect();
    crates.retain(|folder| folder.join("Cargo.toml").exists()); // examples/producers is a workspace of its own, and more.
    let tests = ["tests", "tests/facades", "tests/fault", "tests/fuzz", "tests/model"];
    crates.extend(tests.map(|folder| root.join(folder)));
    assert!(crates.len() >= 12, "{crates:?}");
    for folder in crates {
        let manifest = std::fs::read_to_string(folder.join("Cargo.toml")).unwrap();
        let takes_over = manifest.contains("\n[lints]\nworkspace = true\n");
        assert!(takes_over, "{} does not take over the workspace's lints", folder.display());
    }
}

/// A file that nobody declares is no error to the compiler: its tests are just not there.
#[test]
fn every_file_of_these_tests_is_declared_as_a_module() {
    let roots = ["it", "facades"].map(|name| Path::new(env!("CARGO_MANIFEST_DIR")).join(name));
    let (mut folders, mut n_files) = (roots.to_vec(), 0);
    while let Some(folder) = folders.pop() {
        let declaring = if roots.contains(&folder) {
            folder.join("main.rs")
        } else {
            folder.with_extension("rs")
        };
        let declared = std::fs::read_to_string(&declaring).unwrap();
        for entry in std::fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|end| end == "rs") && path != declaring {
                let module = format!("mod {};", path.file_stem().unwrap().to_str().unwrap());
                let is_declared = declared.lines().any(|line| line.ends_with(&module));
                assert!(is_declared, "{} lacks `{module}`", declaring.display());
                n_files += 1;
            }
        }
    }
    assert!(n_files > 20, "only {n_files} files were found");
}
