//! The arguments of `outbox migrate`.

use std::path::PathBuf;

use clap::{ValueEnum, value_parser};

#[derive(Debug, clap::Args)]
pub(crate) struct MigrateArgs {
    /// Print the SQL of a new install without connecting, for your own migration tool
    #[arg(long, conflicts_with = "check")]
    pub(crate) print_sql: bool,
    /// With --print-sql: upgrade from this version, which SELECT outbox.schema_version() returns
    #[arg(long, value_name = "VERSION", requires = "print_sql", value_parser = value_parser!(i32).range(0..))]
    pub(crate) from: Option<i32>,
    /// With --print-sql: only create the four roles, for an owner who may not
    #[arg(long, requires = "print_sql", conflicts_with_all = ["from", "into"])]
    pub(crate) roles: bool,
    /// With --print-sql: write numbered files into this folder of migrations, after the existing
    /// ones
    ///
    /// If the folder has files from an earlier call, only the newer migrations are written.
    #[arg(long, value_name = "FOLDER", requires = "print_sql")]
    pub(crate) into: Option<PathBuf>,
    /// How --into names its files
    #[arg(long, value_enum, requires = "into", default_value_t = Layout::Flyway)]
    pub(crate) layout: Layout,
    /// Only list pending migrations and repairs; exit 1 if there are any
    #[arg(long, conflicts_with_all = ["from", "roles", "into"])]
    pub(crate) check: bool,
    #[command(flatten)]
    pub(crate) deploy: DeployCheck,
}

// These are hidden, because only the deploy command of the same release passes them.
#[derive(Debug, clap::Args)]
pub(crate) struct DeployCheck {
    /// Only list what would stop a deploy's migration
    #[arg(long, hide = true, requires = "check")]
    pub(crate) for_deploy: bool,
    /// The deploy would create the functions' logins
    #[arg(long, hide = true, requires = "for_deploy")]
    pub(crate) new_logins: bool,
    /// The deploy would let this login enqueue
    #[arg(long, hide = true, requires = "for_deploy")]
    pub(crate) producer: Vec<String>,
    /// The deploy would let this login use the inbox
    #[arg(long, hide = true, requires = "for_deploy")]
    pub(crate) consumer: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Layout {
    /// V7__outbox_v18_install.sql
    Flyway,
    /// 20270115093000_outbox_v18_install/migration.sql
    Prisma,
}
