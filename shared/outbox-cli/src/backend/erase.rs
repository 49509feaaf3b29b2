//! Runs an erasure to its end: the table step by step, then the archives. Each message's large body goes with it.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use outbox::S3Location;
use outbox_archive::{Archive, Former, StoredObject};
use outbox_ops::{Erase, Erased, ErasedInS3, Failure, Request, body_name};
use outbox_runtime::SdkConfig;
use outbox_sources::wake::DEFAULT_SOURCE;
use tokio::time::sleep;

use super::Backend;
use crate::archive::{Line, fits, is_own, lines, location, own_location};
use crate::output::messages;
use outbox_runtime::aws_access::sign_in;

const REQUESTS_AT_ONCE: usize = 16;

const MOST_LISTED: usize = 20;

/// An object is read again if another erasure has rewritten it since this one read it.
const MOST_TRIES: usize = 10;

impl Backend {
    /// Erases, or counts in a dry run. `show` gets a line of progress.
    pub(crate) async fn erase(
        &self,
        erase: &Erase,
        actor: &str,
        show: impl Fn(String),
    ) -> Result<Erased, Failure> {
        let mut erase = erase.clone();
        let n_typed = erase.archives.len();
        if let Self::Database { context, .. } = self {
            erase.archives.extend(context.settings.purge.archive.iter().map(S3Location::to_string));
        }
        for address in erase.archives.iter_mut().chain(&mut erase.bodies) {
            *address = own_location(address, self.source())?.to_string();
        }

        let mut s3 = None;
        let mut erased = loop {
            let step = self.step::<Erased>(Request::Erase(erase.clone().into()), actor).await;
            let (mut erased, _) = step.map_err(|failure| with_how_to_go_on(failure, &erase))?;
            show(format!("searching the table: {} so far", messages(erased.erased)));
            let has_places = !erased.archives.is_empty() || !erased.bodies.is_empty();
            if s3.is_none() && has_places && !erase.dry_run && !erase.skip_s3 {
                s3 = Some(S3Eraser::sign_in(&erased, self.source()).await);
            }
            let body_names = std::mem::take(&mut erased.body_names);
            if let Some(s3) = &mut s3 {
                s3.delete_bodies(&body_names).await;
            }
            let Some(wait_ms) = erased.wait_ms() else { break erased };
            sleep(Duration::from_millis(wait_ms)).await;
            erase.so_far = Some(erased);
        };
        if let Some(mut s3) = s3 {
            erase.so_far = Some(erased.clone());
            let erasure = Erasure { backend: self, erase: &erase, actor };
            for address in erased.archives.iter().filter(|it| is_own(it, self.source())) {
                let is_typed = erase.archives[..n_typed].contains(address);
                s3.erase_archive(address, is_typed, &erasure, &show).await;
            }
            erased.in_s3 = Some(s3.done);
        }
        Ok(erased)
    }
}

fn with_how_to_go_on(failure: Failure, erase: &Erase) -> Failure {
    match &erase.so_far {
        Some(so_far) if !erase.dry_run => failure.and(&format!(
            "erased at least {} before that; run the same command again to finish",
            messages(so_far.erased)
        )),
        _ => failure,
    }
}

/// An erasure that has finished with the table.
struct Erasure<'a> {
    backend: &'a Backend,
    erase: &'a Erase,
    actor: &'a str,
}

impl Erasure<'_> {
    /// The names of these messages' bodies, also those from before a redrive.
    async fn body_names(&self, lines: &[&Line<'_>]) -> Result<Vec<String>, Failure> {
        let archived_ids = lines.iter().map(|line| line.id).collect();
        let request = Request::Erase(Erase { archived_ids, ..self.erase.clone() }.into());
        let (former, _) = self.backend.step::<Erased>(request, self.actor).await?;
        let latest = lines.iter().map(|line| body_name(line.message_id, line.id));
        Ok(latest.chain(former.body_names).collect())
    }
}

/// Erases what it can in S3, and names the rest.
struct S3Eraser {
    /// None without credentials.
    aws: Option<SdkConfig>,
    /// The places of large bodies that have not failed.
    bodies: Vec<Archive>,
    has_failed_place: bool,
    done: ErasedInS3,
}

impl S3Eraser {
    async fn sign_in(erased: &Erased, source: Option<&str>) -> Self {
        let mut s3 = Self {
            aws: None,
            bodies: Vec::new(),
            has_failed_place: false,
            done: ErasedInS3::default(),
        };
        match sign_in(Some("S3")).await {
            Ok(aws) => s3.aws = Some(aws),
            Err(Failure { message, .. }) => {
                let places = [&erased.archives[..], &erased.bodies].concat().join(", ");
                s3.leave(format!("cannot search {places}: {message}"));
            }
        }
        // A database that was copied from another source has recorded that one's places.
        for address in erased.archives.iter().chain(&erased.bodies) {
            if !is_own(address, source) {
                s3.leave(format!("{address} is not this source's folder, so it was not searched"));
            }
        }
        // The default source was the only outbox once, and then stored its bodies above its folder.
        let own = erased.bodies.iter().map(String::as_str).filter(|it| is_own(it, source));
        let former = own.clone().filter(|_| source == Some(DEFAULT_SOURCE));
        let former = former.filter_map(|it| Some(it.trim_end_matches('/').rsplit_once('/')?.0));
        for address in own.chain(former) {
            match location(address) {
                Ok(place) => s3.bodies.extend(s3.aws.as_ref().map(|aws| Archive::new(aws, place))),
                Err(failure) => s3.leave(failure.message),
            }
        }
        s3
    }

    /// A place that fails is named once, and left out from then on.
    async fn delete_bodies(&mut self, names: &[String]) {
        for bodies in self.bodies.clone() {
            let place = bodies.location();
            let deletions = stream::iter(names).map(|name| bodies.delete_named(name));
            let mut deletions = deletions.buffer_unordered(REQUESTS_AT_ONCE);
            while let Some(deleted) = deletions.next().await {
                match deleted {
                    Ok(deleted) => {
                        self.done.bodies += deleted.len() as u64;
                        for (address, former) in deleted {
                            self.note_former(&address, former);
                        }
                    }
                    Err(problem) => {
                        self.leave(format!("{problem}; other bodies at {place} were not searched"));
                        self.bodies.retain(|other| other.location() != place);
                        self.has_failed_place = true;
                        break;
                    }
                }
            }
        }
    }

    /// An archive that the operator typed must have objects, because an empty listing may mean a typo.
    async fn erase_archive(
        &mut self,
        address: &str,
        is_typed: bool,
        erasure: &Erasure<'_>,
        show: &impl Fn(String),
    ) {
        let Some(aws) = &self.aws else { return };
        let archive = match location(address) {
            Ok(place) => Archive::new(aws, place),
            Err(failure) => return self.leave(failure.message),
        };
        let objects = match archive.list().await {
            Ok(objects) => objects,
            Err(problem) => return self.leave(problem),
        };
        if objects.is_empty() && is_typed {
            self.leave(format!("there is no archive at {address}; check the address"));
        }
        for (n_done, object) in objects.iter().enumerate() {
            show(format!("searching {address}: {n_done} of {} objects", objects.len()));
            if let Err(problem) = self.erase_object(&archive, object, erasure).await {
                self.leave(problem);
            }
        }
    }

    async fn erase_object(
        &mut self,
        archive: &Archive,
        object: &StoredObject,
        erasure: &Erasure<'_>,
    ) -> Result<(), String> {
        for _ in 0..MOST_TRIES {
            if self.try_to_erase(archive, object, erasure).await? {
                return Ok(());
            }
        }
        Err(format!("cannot rewrite {}: PreconditionFailed", archive.address(object)))
    }

    /// Returns `false` if the object has changed meanwhile.
    async fn try_to_erase(
        &mut self,
        archive: &Archive,
        object: &StoredObject,
        erasure: &Erasure<'_>,
    ) -> Result<bool, String> {
        let contents = archive.read(object).await?;
        let lines = lines(archive, object, &contents)?;
        let (gone, kept): (Vec<_>, Vec<_>) =
            lines.iter().partition(|(_, it)| is_of(it, erasure.erase));
        if gone.is_empty() {
            return Ok(true);
        }
        // The bodies go first, because only these lines lead to them.
        let address = archive.address(object);
        if !self.bodies.is_empty() {
            let gone: Vec<_> = gone.iter().map(|(_, line)| line).collect();
            let failed = |it: Failure| format!("{address} keeps its lines: {}", it.message);
            let names = Box::pin(erasure.body_names(&gone)).await.map_err(failed)?;
            self.delete_bodies(&names).await;
        }
        if self.has_failed_place {
            return Err(format!("{address} keeps its lines until their bodies can be deleted"));
        }
        let kept: Vec<_> = kept.iter().map(|(text, _)| *text).collect();
        let Some(former) = archive.keep_only(object, &contents, &kept).await? else {
            return Ok(false);
        };
        self.done.archived_messages += gone.len() as u64;
        self.note_former(&address, former);
        Ok(true)
    }

    fn note_former(&mut self, address: &str, former: Former) {
        if former == Former::Kept {
            self.leave(format!("the bucket keeps old versions of {address}: delete those"));
        }
    }

    fn leave(&mut self, problem: String) {
        self.done.n_left += 1;
        if self.done.left.len() < MOST_LISTED {
            self.done.left.push(problem);
        }
    }
}

fn is_of(line: &Line<'_>, erase: &Erase) -> bool {
    fits(erase.destination.as_deref(), Some(&line.destination))
        && fits(erase.message_group.as_deref(), line.message_group.as_deref())
        && fits(erase.correlation_id.as_deref(), line.correlation_id.as_deref())
}
