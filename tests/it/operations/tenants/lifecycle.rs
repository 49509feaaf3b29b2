//! Runs random tenant lifecycle steps with the real program. After each step, every table and every
//! object version must match a model.
//!
//! All tenants use the same groups, correlation ids and message ids. `LIVES_SEED` varies the steps.

mod changes;
mod checks;
mod model;
mod work;
mod world;

use fastrand::Rng;

use self::world::World;

/// With this seed, a new tenant also takes the place of one that has moved to another database.
const SEED: u64 = 16_586_290_948_391_564_773;

#[derive(Clone, Copy, Debug)]
enum Step {
    Create,
    CreateFromTemplate,
    CloneSchema,
    CloneDatabase,
    RenameSource,
    RenameSchema,
    Move,
    Suspend,
    Delete,
    ReuseName,
    Discard,
    Purge,
    ReplayTable,
    ReplayArchive,
    Erase,
}

/// Each of these steps acts on the latest tenant, so that every seed meets the hardest cases.
const OPENING: [Step; 10] = [
    Step::Discard,
    Step::Purge,
    Step::RenameSource,
    Step::ReplayArchive,
    Step::Suspend,
    Step::Erase,
    Step::CloneSchema,
    Step::Erase,
    Step::ReuseName,
    Step::ReplayArchive,
];

/// How often each step runs after [`OPENING`], in random order and for random tenants. Each step
/// sets up its own preconditions, so none is skipped.
const DECK: [(Step, usize); 15] = [
    (Step::Create, 1),
    (Step::CreateFromTemplate, 1),
    (Step::CloneSchema, 1),
    (Step::CloneDatabase, 1),
    (Step::RenameSource, 2),
    (Step::RenameSchema, 1),
    (Step::Move, 2),
    (Step::Suspend, 1),
    (Step::Delete, 3),
    (Step::ReuseName, 1),
    (Step::Discard, 2),
    (Step::Purge, 3),
    (Step::ReplayTable, 2),
    (Step::ReplayArchive, 3),
    (Step::Erase, 6),
];

/// The situations that every run must cover.
const CASES: [&str; 9] = [
    "erased a row",
    "erased a replay's copy",
    "erased an archived message",
    "erased an object under an earlier name",
    "erased the body of a discarded message",
    "erased a message that another tenant has too",
    "refused success while a message was pending",
    "replayed from under an earlier name",
    "replayed beside another tenant's archive",
];

#[tokio::test]
#[expect(clippy::print_stdout, reason = "a failure shows its seed and its steps")]
async fn tenants_stay_isolated_and_erased_text_is_gone_everywhere() {
    let seed = std::env::var("LIVES_SEED").map_or(SEED, |it| it.parse().unwrap());
    println!("LIVES_SEED={seed}");
    let mut rng = Rng::with_seed(seed);
    let mut deck: Vec<_> = DECK.iter().flat_map(|&(step, n)| vec![step; n]).collect();
    rng.shuffle(&mut deck);

    let mut world = World::new(rng.fork()).await;
    world.create().await;
    for (n_done, step) in OPENING.into_iter().chain(deck).enumerate() {
        let latest = world.tenants.len() - 1;
        let tenant = if n_done < OPENING.len() { latest } else { rng.usize(..=latest) };
        println!("{step:?} {} of {}", world.tenants[tenant].name, world.sources());
        Box::pin(run_step(&mut world, step, tenant)).await;
        world.check_tables().await;
        world.check_bucket().await;
    }
    assert_eq!(world.cases, CASES.into());
}

async fn run_step(world: &mut World, step: Step, tenant: usize) {
    match step {
        Step::Create => world.create().await,
        Step::CreateFromTemplate => world.create_from_template().await,
        Step::CloneSchema => world.clone_schema(tenant).await,
        Step::CloneDatabase => world.clone_database(tenant).await,
        Step::RenameSource => world.rename_source(tenant).await,
        Step::RenameSchema => world.rename_schema(tenant).await,
        Step::Move => world.move_away(tenant).await,
        Step::Suspend => world.suspend(tenant).await,
        Step::Delete => world.delete(tenant).await,
        Step::ReuseName => world.reuse_name(tenant).await,
        Step::Discard => world.discard(tenant).await,
        Step::Purge => world.purge(tenant).await,
        Step::ReplayTable => world.replay_table(tenant).await,
        Step::ReplayArchive => world.replay_archive(tenant).await,
        Step::Erase => world.erase(tenant).await,
    }
}
