//! Whether this program can sign requests to AWS at all. It ends here if not: a relay that tried would find each destination
//! at fault in turn.

use outbox::{Destinations, Failure as SendFailure};
use outbox_ops::Failure;
use outbox_runtime::{SdkConfig, aws_config};

/// Region, endpoints and credentials, which were there when it was asked. `in_need` is what needs a region, if anything does.
pub(crate) async fn sign_in(in_need: Option<&str>) -> Result<SdkConfig, Failure> {
    let aws = aws_config().await;
    if let (Some(in_need), None) = (in_need, aws.region()) {
        let profile = std::env::var("AWS_PROFILE").unwrap_or_default();
        let hint = match &*profile {
            "" => String::new(),
            profile => format!(" (the profile {profile:?} has none, or does not exist)"),
        };
        let problem =
            format!("no AWS region is set, and {in_need} needs one; set AWS_REGION{hint}");
        return Err(Failure::usage(problem));
    }
    outbox_runtime::sign_in(&aws).await.map_err(Failure::usage)?;
    Ok(aws)
}

/// The same for all that these destinations need.
pub(crate) async fn sign_in_for(destinations: &Destinations) -> Result<SdkConfig, Failure> {
    let in_need =
        destinations.iter().find(|it| it.target.region().is_none() || it.claim_check.is_some());
    let in_need = in_need.map(|destination| format!("destination {}", destination.name));
    sign_in(in_need.as_deref()).await
}

/// Why a run could send nothing, in the words of the profile if that has no credentials any more.
pub(crate) async fn own_fault(refusal: &SendFailure) -> Failure {
    match sign_in(None).await {
        Err(failure) => failure,
        Ok(_) => Failure::usage(format!("{} ({})", refusal.detail, refusal.code)),
    }
}

/// Whether a source of credentials failed that may answer in a while.
pub(crate) fn may_pass(refusal: &SendFailure) -> bool {
    ["credentials_failed", "credentials_timeout"].contains(&refusal.code.as_str())
}
