//! Fails `make test` when a file that `make docs` writes is stale.
//! Also checks that it refuses mistakes in `infra/parameters.yaml` and `sql/reference.yaml`.

use std::fs;
use std::path::Path;
use std::process::Command;

#[test]
fn the_generated_files_are_current() {
    let output = Command::new(env!("CARGO_BIN_EXE_docs")).arg("--check").output();
    let output = output.expect("cargo builds the program for this test");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Runs the program on a folder that has only these parameters, and returns its error.
fn error_for(case: &str, parameters: &str) -> String {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(case);
    let infra = root.join("infra");
    let source = format!("Groups:\n  Runs: {{ {parameters} }}\nCdkOnly: ''\nTerraformOnly: ''\n");
    fs::create_dir_all(&infra).expect("the folder is writable");
    fs::write(infra.join("parameters.yaml"), source).expect("the folder is writable");
    fs::write(infra.join("template.yaml"), include_str!("../../../infra/template.yaml"))
        .expect("the folder is writable");
    error_in(&root)
}

fn error_in(root: &Path) -> String {
    let mut docs = Command::new(env!("CARGO_BIN_EXE_docs"));
    let output = docs.arg("--check").arg("--root").arg(root).output();
    let output = output.expect("cargo builds the program for this test");
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn replacing_a_phrase_that_the_setting_no_longer_has_is_refused() {
    let error = error_for("setting", "PollMs: { Setting: OUTBOX_POLL_MS, Replace: { Nap: Wait } }");
    assert!(error.contains("PollMs") && error.contains("Replace expects \"Nap\""), "{error}");
}

#[test]
fn replacing_a_phrase_that_the_parameter_no_longer_has_is_refused() {
    for tool in ["Cdk", "Terraform"] {
        let entry = format!(
            "Pause: {{ Type: Number, Description: Wait., {tool}: {{ Replace: {{ Nap: Rest }} }} }}"
        );
        let error = error_for("parameter", &entry);
        assert!(error.contains(tool) && error.contains("Replace expects \"Nap\""), "{error}");
    }
}

#[test]
fn a_text_that_names_an_unknown_parameter_is_refused() {
    let error = error_for("mention", "Pause: { Type: Number, Description: Needs `Lingering`. }");
    assert!(error.contains("`Lingering`, which is not a parameter"), "{error}");
}

#[test]
fn a_template_parameter_for_a_setting_cannot_have_its_own_description() {
    let error = error_for("own-text", "PollMs: { Type: Number, Description: Wait. }");
    assert!(error.contains("give it `Setting: OUTBOX_POLL_MS`"), "{error}");
}

#[test]
fn a_misspelt_key_is_refused() {
    let error = error_for("key", "PollMs: { Setting: OUTBOX_POLL_MS, Terraform: { Defualt: x } }");
    assert!(error.contains("unknown field `Defualt`"), "{error}");
}

#[test]
fn a_definer_function_or_a_trigger_without_a_reason_is_refused() {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join("reasons");
    for name in ["record_run", "message_deleted"] {
        for file in [
            "infra/parameters.yaml",
            "infra/template.yaml",
            "sql/reference.yaml",
            "shared/outbox-store/src/schema/catalog/expected.ndjson",
        ] {
            let text = fs::read_to_string(checkout.join(file)).expect("the file exists");
            let copy = root.join(file);
            fs::create_dir_all(copy.with_file_name("")).expect("the folder is writable");
            fs::write(copy, text.replace(&format!("  {name}: "), "  # "))
                .expect("the folder is writable");
        }
        let error = error_in(&root);
        assert!(error.contains(&format!("{name} needs a reason")), "{error}");
    }
}
