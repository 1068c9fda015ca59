//! `recover`: brings back a network whose volumes have survived the loss of its namespace, its claims or its
//! CA.
//!
//! `survey` reads the cluster, `plan` decides, `step` executes what the user has confirmed, and `verify`
//! waits for the result.

mod args;
mod input;
mod objects;
mod peers;
mod plan;
mod roots;
mod step;
mod survey;
mod verify;
mod volumes;

use sorcha_cli::confirm::require_consent;
use sorcha_cli::{Console, Failure, escape};

pub(super) use self::args::RecoverArgs;
use self::input::RecoveryFiles;
use self::objects::Deadline;
use self::plan::{RecoveryPlan, RecoveryPlanner};
use self::step::StepRunner;
use self::survey::{Survey, read_volumes};
use self::verify::{Verification, ask_for_fingerprints, print_list};
use crate::cluster::Cluster;

pub(super) async fn recover(
    mut cluster: Cluster,
    args: &RecoverArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let files = RecoveryFiles::read(args)?;
    if let Some(namespace) = files.choose_namespace(cluster.global.namespace.as_deref())? {
        cluster.namespace = namespace;
    }
    match Box::pin(plan_and_execute(&cluster, args, &files, console)).await {
        // Other commands exit with 0 then.
        Err(Failure::OutputClosed) => {
            Err(Failure::failed("the output was closed: repeat this command to complete the recovery"))
        }
        outcome => outcome,
    }
}

async fn plan_and_execute(
    cluster: &Cluster,
    args: &RecoverArgs,
    files: &RecoveryFiles,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut plan = make_plan(cluster, args, files).await?;
    let steps = describe_steps(&plan);
    print_list(
        console,
        &format!("Steps to recover {} in the namespace {}:", plan.network, cluster.namespace),
        &steps,
    )?;
    print_list(console, "Note:", &plan.notes)?;
    if !plan.unconfirmed_roots.is_empty() {
        return Err(Failure::Refused(ask_for_fingerprints(
            console,
            &plan.unconfirmed_roots,
            &plan.awaited_roots,
        )?));
    }
    if args.dry_run {
        let start = if steps.is_empty() { "No step is needed" } else { "Nothing was changed" };
        return Ok(writeln!(
            console.out,
            "{start}. Without --dry-run, the command also checks the peers and their roots."
        )?);
    }
    if !steps.is_empty() && !args.yes {
        require_consent(console)?;
        plan = make_plan(cluster, args, files).await?;
        if describe_steps(&plan) != steps || !plan.unconfirmed_roots.is_empty() {
            return Err(Failure::Refused(
                "the cluster has changed meanwhile, so nothing was done: repeat this command".to_owned(),
            ));
        }
    }
    let runner = StepRunner { cluster, network: &plan.network, deadline: Deadline::after(args.wait) };
    for step in &plan.steps {
        runner.execute(step).await?;
        writeln!(console.out, "done: {}", escape::text(&step.to_string()))?;
    }
    writeln!(console.out, "Checking the peers. You can interrupt this command, and repeat it later.")?;
    Verification::new(&runner, args, files).run(console).await
}

async fn make_plan(
    cluster: &Cluster,
    args: &RecoverArgs,
    files: &RecoveryFiles,
) -> Result<RecoveryPlan, Failure> {
    let survey = Box::pin(Survey::read(cluster, files)).await?;
    let (volumes, refusal) = read_volumes(cluster).await?;
    let namespace = &cluster.namespace;
    RecoveryPlanner {
        args,
        files,
        namespace,
        survey: &survey,
        volumes: &volumes,
        volumes_refusal: refusal.as_deref(),
    }
    .plan()
}

fn describe_steps(plan: &RecoveryPlan) -> Vec<String> {
    let awaited = plan.awaited_roots.iter();
    let awaited = awaited
        .map(|root| format!("Add the root {root} to retiredRoots in spec.partners, if a peer has kept it."));
    plan.steps.iter().map(ToString::to_string).chain(awaited).collect()
}
