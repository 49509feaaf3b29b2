//! Explains missing AWS credentials from the profile or the role that should supply them.
//!
//! The SDK's error may quote a secret from a process's or a service's response. The kind of profile
//! is enough to suggest the fix.

use aws_config::profile::{Profile, ProfileSet, load};
use aws_runtime::env_config::file::EnvConfigFiles;
use aws_types::os_shim_internal::{Env, Fs};

/// Longer chains of profiles are a loop.
const MOST_PROFILES: usize = 16;

/// One sentence that says what is missing, and how to fix it.
pub(crate) async fn advice() -> String {
    let files = load(&Fs::real(), &Env::real(), &EnvConfigFiles::default(), None).await;
    files.map_or_else(
        |error| {
            format!("the AWS profiles cannot be read: {error}; check AWS_CONFIG_FILE and ~/.aws")
        },
        |profiles| advice_for_role(&profiles).unwrap_or_else(|| advice_for(&profiles)),
    )
}

/// Without a profile, the SDK asks for the role that ECS or Kubernetes names in these variables.
fn advice_for_role(profiles: &ProfileSet) -> Option<String> {
    if profiles.selected_profile() != "default" || profiles.get_profile("default").is_some() {
        return None;
    }
    let is_set = |name| std::env::var_os(name).is_some();
    let advice = if is_set("AWS_WEB_IDENTITY_TOKEN_FILE") {
        "STS gives no AWS credentials for the role in AWS_ROLE_ARN; check the route to STS, the \
         role's trust policy and AWS_WEB_IDENTITY_TOKEN_FILE"
    } else if is_set("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
        || is_set("AWS_CONTAINER_CREDENTIALS_FULL_URI")
    {
        "the container's endpoint gives no AWS credentials for its role; check the agent of ECS \
         or EKS Pod Identity, and the role's trust policy"
    } else {
        return None;
    };
    Some(advice.to_owned())
}

fn advice_for(profiles: &ProfileSet) -> String {
    let name = profiles.selected_profile();
    let Some(profile) = profiles.get_profile(name) else {
        return if name == "default" {
            "there are no AWS credentials; set AWS_PROFILE, or AWS_ACCESS_KEY_ID with AWS_SECRET_ACCESS_KEY, or give \
             the relay a role"
                .to_owned()
        } else {
            format!(
                "AWS_PROFILE is {name:?}, but ~/.aws/config has no such profile; run: aws \
                 configure list-profiles"
            )
        };
    };

    let source = source(profiles, profile);
    let has = |key| source.get(key).is_some();
    let login = source.name();
    if has("sso_session") || has("sso_start_url") {
        format!("the AWS profile {name:?} is not signed in; run: aws sso login --profile {login}")
    } else if has("login_session") {
        format!("the AWS profile {name:?} is not signed in; run: aws login --profile {login}")
    } else if has("credential_process") {
        format!(
            "the credential_process of the AWS profile {login:?} returned no credentials; run it \
             by hand to see why"
        )
    } else if has("web_identity_token_file") {
        format!(
            "the AWS profile {name:?} gets no credentials for its web identity; check web_identity_token_file \
             and role_arn"
        )
    } else if profile.get("role_arn").is_some() {
        format!(
            "the role of the AWS profile {name:?} cannot be assumed; check role_arn, the role's trust policy and \
             source_profile or credential_source"
        )
    } else {
        format!("the AWS profile {name:?} has no credentials; run: aws configure --profile {name}")
    }
}

/// Where the credentials begin: a role is assumed with those of another profile.
fn source<'a>(profiles: &'a ProfileSet, profile: &'a Profile) -> &'a Profile {
    let next = |profile: &&'a Profile| profiles.get_profile(profile.get("source_profile")?);
    std::iter::successors(Some(profile), next).take(MOST_PROFILES).last().unwrap_or(profile)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "
[profile sso]
sso_session = corp
sso_account_id = 123456789012
sso_role_name = Developer
[sso-session corp]
sso_start_url = https://corp.awsapps.com/start
sso_region = eu-west-1
[profile console]
login_session = arn:aws:iam::123456789012:user/ada
[profile process]
credential_process = /bin/false s3cret
[profile admin]
role_arn = arn:aws:iam::123456789012:role/admin
source_profile = sso
[profile instance]
role_arn = arn:aws:iam::123456789012:role/admin
credential_source = Environment
[profile pod]
role_arn = arn:aws:iam::123456789012:role/pod
web_identity_token_file = /token
[profile loop]
role_arn = arn:aws:iam::123456789012:role/a
source_profile = loop
[profile bare]
region = eu-west-1
";

    #[tokio::test]
    async fn a_profile_without_credentials_is_named_with_the_command_that_fixes_it() {
        for (profile, expected) in [
            ("sso", "run: aws sso login --profile sso"),
            ("console", "run: aws login --profile console"),
            ("process", "credential_process of the AWS profile \"process\""),
            ("admin", "\"admin\" is not signed in; run: aws sso login --profile sso"),
            ("instance", "the role of the AWS profile \"instance\""),
            ("pod", "web_identity_token_file"),
            ("loop", "the role of the AWS profile \"loop\""),
            ("bare", "run: aws configure --profile bare"),
            ("nonesuch", "~/.aws/config has no such profile"),
            ("default", "there are no AWS credentials; set AWS_PROFILE"),
        ] {
            let files = Fs::from_slice(&[("/config", CONFIG)]);
            let env = Env::from_slice(&[("AWS_CONFIG_FILE", "/config"), ("AWS_PROFILE", profile)]);
            let profiles = load(&files, &env, &EnvConfigFiles::default(), None).await;
            let advice = advice_for(&profiles.expect("it is well formed"));
            assert!(advice.contains(expected), "{advice}");
            assert!(!advice.contains("s3cret"), "{advice}");
        }
    }
}
