//! `ottla schema copy` copies another registry into the brokers' own, with equal ids.
use std::future::ready;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use client::registry::copy::{Contents, CopyPlan, Importer, Step};
use client::registry::{RegistryClient, RegistryError};
use client_config::RegistrySettings;
use config_keys::providers::Host;
use env::Env;
use serde_json::{Value, json};

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::registry_args::over_http;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted};

/// Two registries that have grown apart may conflict in every id.
const CONFLICTS_SHOWN_MAX: usize = 20;

#[derive(Args, Debug)]
pub struct Copy {
    /// URL of the registry to copy from [default: schema.registry.url of --from-config]
    #[arg(long, value_name = "URL", required_unless_present = "from_config")]
    from: Option<String>,

    /// File with that registry's basic.auth.user.info, bearer.auth.token or schema.registry.ssl.*
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,

    /// Also replace the configs and modes that the brokers' registry has with other values
    #[arg(long)]
    overwrite_settings: bool,

    /// Only show what would be copied, and check for conflicts
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Copy {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(env, console)?;
        let target = RegistryClient::of_brokers(&session);
        let source = self.source(env, console, self.connect.timeout())?;

        let wanted = Contents::read(&source, None).await.map_err(of_source)?;
        let present = Contents::read(&target, Some(&wanted)).await.map_err(of_target)?;
        let plan = CopyPlan::new(&wanted, &present, &target, self.overwrite_settings).await?;
        plan.warnings.iter().for_each(|warning| console.say(&format!("warning: {warning}")));

        if !plan.conflicts.is_empty() {
            let conflicts = counted(plan.conflicts.len() as u64, "conflict");
            console.say(&format!("nothing was copied, because of {conflicts}"));
            return console.end(plan.conflicts.into_iter().take(CONFLICTS_SHOWN_MAX).collect());
        }
        if self.dry_run {
            table(&plan.steps).print(self.output, console)?;
            console.say("nothing was copied, as this is a dry run");
            return Ok(());
        }

        let (applied, failures) = apply(&plan.steps, target, console).await;
        let printed = table(applied).print(self.output, console);
        let imports = applied.iter().filter(|step| matches!(step, Step::Import(_))).count();
        let others = counted((applied.len() - imports) as u64, "other change");
        console.say(&format!("copied {}, and made {others}", counted(imports as u64, "version")));
        console.end(failures).and(printed)
    }

    /// The file of `--command-config` has no part in this, so that the target's credentials never reach the source.
    fn source(&self, env: &Env, console: &Console, timeout: Duration) -> Result<RegistryClient, Failure> {
        let host = Host::new(Some(&*env.disk), &console.variables);
        let settings = match &self.from_config {
            Some(file) => {
                let bytes = host.read(file).map_err(|error| error.to_string());
                let settings = bytes.and_then(|bytes| RegistrySettings::read(&bytes, host));
                settings.map_err(|why| format!("{}: {why}", file.display()))
            }
            None => RegistrySettings::read(b"", host),
        };

        let source = over_http(env, self.from.clone(), settings.map_err(Failure::usage)?, &console.variables, timeout)?;
        source.ok_or_else(|| {
            Failure::usage("the registry to copy from has no URL")
                .remedy("give it with --from, or as schema.registry.url in the file of --from-config")
        })
    }
}

/// Returns the steps that were applied, and the failures. Ctrl-C takes effect between two steps.
async fn apply<'s>(steps: &'s [Step], target: RegistryClient, console: &mut Console) -> (&'s [Step], Vec<Failure>) {
    let mut interrupted = console.interrupted();
    let mut importer = Importer::new(target);
    let mut applied = 0;
    let mut failures = Vec::new();
    while applied < steps.len() && failures.is_empty() {
        console.progress(&format!("{applied} of {} changes", steps.len()));
        let outcome = tokio::select! { biased;
            () = &mut interrupted => Err(Failure::interrupted()),
            () = ready(()) => importer.apply(&steps[applied]).await.map_err(Failure::from),
        };
        console.end_progress();

        match outcome {
            Ok(warning) => {
                applied += 1;
                warning.into_iter().for_each(|warning| console.say(&format!("warning: {warning}")));
            }
            Err(failure) => failures.push(failure),
        }
    }

    failures.extend(importer.restore_mode().await.err().map(Failure::from));
    (&steps[..applied], failures)
}

/// The usual remedies name the options of the other commands.
fn of_source(error: RegistryError) -> Failure {
    let remedy = match error.code {
        Some(401 | 403 | 40100..40200 | 40300..40400) => {
            "set basic.auth.user.info or bearer.auth.token in the file of --from-config, for a user who may read all \
             subjects and their settings"
        }
        _ => "check the URL of --from, and the settings in the file of --from-config",
    };
    let failure = Failure::from(error);
    Failure { what: format!("the source cannot be read: {}", failure.what), ..failure }.remedy(remedy)
}

fn of_target(error: RegistryError) -> Failure {
    match error.is_unsupported() {
        true => Failure::from(error).remedy("-b names the brokers of Ottla to copy to"),
        false => error.into(),
    }
}

fn table(steps: &[Step]) -> Table {
    let mut table = Table::new(&["ACTION", "SUBJECT", "VERSION", "ID", "SETTING"]);
    let named = |name: &str| json!(Some(name).filter(|name| !name.is_empty()));
    for step in steps {
        table.row(match step {
            Step::Import(import) => {
                let entry = &import.entry;
                vec![json!("import"), named(&entry.subject), json!(entry.version), json!(entry.id), Value::Null]
            }
            Step::SetConfig { scope, fields } => {
                let field = |(name, value): (&String, &Value)| match value.as_str() {
                    Some(text) => format!("{name}={text}"),
                    None => format!("{name}={value}"),
                };
                let setting = fields.iter().map(field).collect::<Vec<_>>().join(", ");
                vec![json!("set-config"), named(&scope.0), Value::Null, Value::Null, json!(setting)]
            }
            Step::SetMode { scope, mode } => {
                vec![json!("set-mode"), named(&scope.0), Value::Null, Value::Null, json!(mode)]
            }
            Step::SoftDelete { subject, version, id } => {
                vec![json!("soft-delete"), named(subject), json!(version), json!(id), Value::Null]
            }
        });
    }
    table
}
