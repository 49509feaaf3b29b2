//! Which crates may depend on which, checked against the Cargo manifests.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

/// The crates without a stable API.
const INTERNAL: [&str; 6] = [
    "outbox-service",
    "outbox-runtime",
    "outbox-ops",
    "outbox-receivers",
    "outbox-sources",
    "outbox-cli",
];

/// Each crate, with the only packages that may depend on it directly. Tests and examples are
/// exempt.
const ONLY_IN: &[(&str, &[&str])] = &[
    // outbox-consumer passes the driver's transaction type to the user's handler.
    ("tokio-postgres", &["outbox-producer", "outbox-store", "outbox-runtime", "outbox-consumer"]),
    ("deadpool-postgres", &["outbox-store", "outbox-runtime", "outbox-consumer"]),
    ("sqlx", &["outbox-producer", "outbox-consumer"]),
    ("aws-sdk-sqs", &["outbox-publish", "outbox-wake"]),
    ("aws-sdk-eventbridge", &["outbox-publish", "outbox-receivers"]),
    ("aws-sdk-eventbridgev2", &["outbox-publish", "outbox-receivers"]),
    ("aws-sdk-cloudwatch", &["outbox-cli"]),
    ("aws-sdk-scheduler", &["outbox-cli"]),
    ("prometheus-client", &["outbox-service"]),
    ("aws-sdk-sns", &["outbox-publish", "outbox-receivers"]),
    ("aws-sdk-secretsmanager", &["outbox-runtime"]),
    ("aws-sigv4", &["outbox-runtime"]),
    ("aws-sdk-lambda", &["relay", "outbox-cli"]),
    ("aws-sdk-s3", &["outbox-s3"]),
    ("outbox-s3", &["outbox-archive", "outbox-publish"]),
    ("lambda_runtime", &["relay", "purge", "admin"]),
    // A library must leave the choice of the allocator to its user's program.
    ("mimalloc", &["relay", "outbox-admin"]),
    ("clap", &["outbox-cli", "outbox-ops"]),
    ("metrique-writer-format-emf", &["outbox-runtime"]),
    ("opentelemetry", &["outbox-runtime", "outbox-publish"]),
    ("opentelemetry_sdk", &["outbox-runtime"]),
    ("opentelemetry-otlp", &["outbox-runtime"]),
    ("outbox-archive", &["outbox-ops", "outbox-cli", "purge"]),
    (
        "outbox-publish",
        &["outbox-engine", "outbox-service", "relay", "outbox-ops", "outbox-sources", "outbox-cli"],
    ),
    // outbox-lambda is the users' way to the runtime. Our own programs go there directly.
    ("outbox-lambda", &[]),
    // No other crate for users may expose an internal one.
    (
        "outbox-runtime",
        &[
            "outbox-ops",
            "outbox-sources",
            "outbox-service",
            "outbox-cli",
            "outbox-lambda",
            "relay",
            "purge",
            "admin",
        ],
    ),
    ("outbox-sources", &["outbox-ops", "relay", "outbox-service", "outbox-cli", "purge", "admin"]),
    ("outbox-receivers", &["outbox-ops", "outbox-cli"]),
    ("outbox-service", &["outbox-cli"]),
    // Scheduling doesn't depend on the operator's verbs.
    ("outbox-ops", &["outbox-service", "outbox-cli", "relay", "purge", "admin"]),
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
fn each_crate_has_only_the_dependencies_that_its_layer_allows() {
    let manifests = manifests();
    for named in ONLY_IN.iter().flat_map(|(_, allowed)| *allowed) {
        assert!(manifests.contains_key(*named), "there is no package {named}");
    }
    for (package, dependencies) in &manifests {
        for (dependency, allowed) in ONLY_IN {
            let depends_on_it = dependencies.iter().any(|d| d == *dependency);
            assert!(
                !depends_on_it || allowed.contains(&package.as_str()),
                "{package} must not depend on {dependency}"
            );
        }
    }
}

/// The crate `outbox` has no I/O, async, clock or randomness, and no dependency may add them.
#[test]
fn the_core_crate_has_only_pure_dependencies() {
    assert_eq!(
        manifests()["outbox"],
        ["humantime", "serde", "serde_json", "sha2", "thiserror", "uuid"]
    );
}

/// The dependency tree of a package that is built alone.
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
fn the_producer_depends_on_no_pool_store_or_aws_crate() {
    let tree = tree("outbox-producer");
    for forbidden in ["deadpool", "aws-", "outbox-store"] {
        assert!(!tree.contains(forbidden), "outbox-producer depends on {forbidden}");
    }
}

#[test]
fn the_consumer_depends_on_no_store_or_aws_crate() {
    let tree = tree("outbox-consumer");
    for forbidden in ["outbox-store", "aws-"] {
        assert!(!tree.contains(forbidden), "outbox-consumer depends on {forbidden}");
    }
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

/// Otherwise each edit in the command line would recompile these tests.
#[test]
fn these_tests_do_not_depend_on_the_cli() {
    let tree = tree("outbox-tests");
    assert!(!tree.contains("outbox-cli"), "{tree}");
}

/// Purge can't send a message even by mistake.
#[test]
fn the_purge_depends_on_no_publisher() {
    let tree = tree("purge");
    for forbidden in
        ["aws-sdk-sqs", "aws-sdk-sns", "aws-sdk-eventbridge", "outbox-publish", "outbox-engine"]
    {
        assert!(!tree.contains(forbidden), "purge depends on {forbidden}");
    }
}

/// The admin function also leaves out the S3 SDK, which would add much to its size.
#[test]
fn the_relay_and_the_admin_function_do_not_depend_on_the_archive() {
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

/// A function uses its IAM role. Only the CLI needs interactive sign-in.
#[test]
fn no_function_depends_on_the_sso_or_signin_sdk() {
    for package in ["relay", "purge", "admin"] {
        let tree = tree(package);
        for forbidden in ["aws-sdk-sso", "aws-sdk-signin"] {
            assert!(!tree.contains(forbidden), "{package} depends on {forbidden}");
        }
    }
}

#[test]
fn the_ordinary_build_has_neither_sqlx_nor_diesel() {
    let tree = tree_of(&["--workspace"]);
    assert!(!tree.contains("\nsqlx v") && !tree.contains("\nsqlx-core v"), "{tree}");
    assert!(!tree.contains("\ndiesel"), "{tree}");
}

#[test]
fn no_function_depends_on_clap() {
    for package in ["relay", "purge", "admin"] {
        assert!(!tree(package).contains("clap"), "{package} depends on clap");
    }
}

/// Only the feature `otel` adds it.
#[test]
fn no_function_depends_on_opentelemetry_by_default() {
    for package in ["relay", "purge", "admin"] {
        let tree = tree(package);
        assert!(tree.contains("tracing-subscriber"), "{tree}");
        for forbidden in ["opentelemetry", "prost"] {
            assert!(!tree.contains(forbidden), "{package} depends on {forbidden}");
        }
    }
}

/// Cargo unifies features, so this one would change how `serde_json::Value` reads numbers in users'
/// own code.
#[test]
fn no_crate_enables_arbitrary_precision_in_serde_json() {
    let tree = tree_of(&["--workspace", "--format", "{p} {f}"]);
    assert!(tree.contains("raw_value"), "features are listed: {tree}");
    assert!(!tree.contains("arbitrary_precision"), "{tree}");
}

/// The workspace's lints apply only to crates that inherit them.
#[test]
fn no_crate_may_have_unsafe_code() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let workspace = std::fs::read_to_string(root.join("Cargo.toml")).unwrap();
    let lints = workspace.split("[workspace.lints.rust]\n").nth(1).unwrap();
    assert!(lints.lines().next() == Some("unsafe_code = \"forbid\""), "{lints}");

    let folders = ["shared", "functions", "examples", "examples/producers/rust", "tests"]
        .map(|folder| root.join(folder));
    let crates = folders.iter().flat_map(|folder| std::fs::read_dir(folder).unwrap());
    let mut crates: Vec<_> = crates.map(|found| found.unwrap().path()).collect();
    crates.retain(|folder| folder.join("Cargo.toml").exists()); // Not every example is a crate.
    crates.push(root.join("tests"));
    assert!(crates.len() >= 12, "{crates:?}");
    for folder in crates {
        let manifest = std::fs::read_to_string(folder.join("Cargo.toml")).unwrap();
        let inherits = manifest.contains("\n[lints]\nworkspace = true\n");
        assert!(inherits, "{} does not inherit the workspace's lints", folder.display());
    }
}

/// The compiler ignores an undeclared file, so its tests would silently not run.
#[test]
fn every_file_of_these_tests_is_declared_as_a_module() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("it");
    let (mut folders, mut n_files) = (vec![root.clone()], 0);
    while let Some(folder) = folders.pop() {
        let declaring =
            if folder == root { folder.join("main.rs") } else { folder.with_extension("rs") };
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

#[test]
fn the_files_of_a_verb_import_each_other_in_no_circle() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../shared/outbox-ops/src");
    let mut imports = BTreeMap::new();
    for folder in ["change", "list", "selection", "show"] {
        for entry in std::fs::read_dir(root.join(folder)).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            if let Some(module) = name.strip_suffix(".rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                imports.insert(format!("use crate::{folder}::{module}::"), text);
            }
        }
    }

    // A file that imports none of the remaining ones is in no circle.
    let is_leaf = |text: &str, all: &BTreeMap<String, _>| !all.keys().any(|it| text.contains(it));
    while let Some((leaf, _)) = imports.iter().find(|(_, text)| is_leaf(text, &imports)) {
        imports.remove(&leaf.clone());
    }
    assert!(imports.is_empty(), "{:#?}", imports.keys());
}
