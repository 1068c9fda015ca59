//! `status --all`: prints the merged problems of a network, and a line for each peer.

use sorcha_cli::{Console, Failure, Format, escape, problems};
use sorcha_client::problems::list_problems;
use sorcha_client::{PeerConnector as _, members, several};
use sorcha_peer_api::is_mute_shared;
use sorcha_problems::wording::count;
use sorcha_problems::{Code, Problem, merge, sort};
use sorcha_proto::v1::{self, ListMembersRequest, Mute};
use sorcha_text::peer_name;

use super::local_network::LocalNetwork;
use super::next_steps;
use super::options::GlobalOptions;

/// What the peers of a network have answered.
struct NetworkAnswers {
    problems: Vec<Problem>,
    /// The peers that have not answered, and whose absence is not muted.
    silent: Vec<String>,
    /// Peers that may be running, but have sent no list of problems.
    unknown_count: usize,
}

impl NetworkAnswers {
    /// Peers report an absent peer only after a delay. The caller has asked for that peer now, so its silence
    /// counts at once.
    fn add_silent(&mut self, name: &str, mutes: &[Mute]) {
        let mut away = Problem::peer_away(name, format!("{name} does not answer."));
        let reported =
            self.problems.iter().find(|problem| problem.is(Code::PeerAway) && problem.subject == name);
        away.muted_until_unix_ms = reported.map_or(0, |problem| problem.muted_until_unix_ms);
        apply_mutes(&mut away, mutes);
        if !away.is_muted() {
            self.silent.push(name.to_owned());
        }
        self.problems = merge([std::mem::take(&mut self.problems), vec![away]]);
    }

    fn print(&self, network: &str, console: &mut Console<'_>) -> Result<(), Failure> {
        match self.describe_unknown() {
            Some(why) if self.problems.is_empty() => {
                problems::print_unknown(console, network, &format!("because {why}"))?;
            }
            Some(why) => {
                problems::print(console, network, &self.problems)?;
                writeln!(console.out, "\nThere may be more problems, because {why}.")?;
            }
            None => problems::print(console, network, &self.problems)?,
        }
        Ok(writeln!(console.out)?)
    }

    fn describe_unknown(&self) -> Option<String> {
        let peers = count(self.unknown_count as u64, "peer");
        (self.unknown_count > 0)
            .then(|| format!("{peers} sent no list of problems (too old, too slow or not linked)"))
    }

    /// Decides the exit code.
    fn judge(&self, check: bool) -> Result<(), Failure> {
        if !self.silent.is_empty() {
            return Err(Failure::Unreachable(format!(
                "no answer from {}",
                escape::text(&self.silent.join(", "))
            )));
        }
        if !check {
            return Ok(());
        }
        problems::check(&self.problems)?;
        self.describe_unknown()
            .map_or(Ok(()), |why| Err(Failure::Failed(format!("the check is incomplete, because {why}"))))
    }
}

fn apply_mutes(problem: &mut Problem, mutes: &[Mute]) {
    for mute in mutes {
        if mute.code == problem.code && (mute.subject.is_empty() || mute.subject == problem.subject) {
            problem.muted_until_unix_ms = problem.muted_until_unix_ms.max(mute.until_unix_ms);
        }
    }
}

/// Calls each peer of a network that `sorcha-operator local` runs, and adds the problems that only the
/// operator knows.
pub(super) async fn show_local(
    options: &GlobalOptions,
    check: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let LocalNetwork { network, problems: of_operator, .. } = options.local_network()?;
    let peers = options.for_each_peer()?.into_iter().map(|(name, options)| (name, None, options)).collect();
    let asked = several::ask_all(peers).await;
    let statuses = || asked.iter().filter_map(|peer| peer.status.as_ref());
    let of_peers = statuses().flat_map(|status| &status.problems).cloned().map(Problem::from);
    let mut answers = NetworkAnswers {
        problems: merge([of_peers.chain(of_operator.into_iter().map(Problem::from))]),
        silent: Vec::new(),
        unknown_count: statuses().filter(|status| status.health.is_empty()).count(),
    };
    let (running, silent): (Vec<_>, Vec<_>) = asked.iter().partition(|peer| peer.status.is_some());
    if !silent.is_empty() || !answers.problems.is_empty() {
        let mut mutes = Vec::new();
        for peer in &running {
            mutes.extend(read_mutes(&options.with_peer(peer.peer.clone())).await.unwrap_or_default());
        }
        for problem in &mut answers.problems {
            apply_mutes(problem, &mutes);
        }
        sort(&mut answers.problems);
        for peer in &silent {
            answers.add_silent(&peer.peer, &mutes);
        }
    }
    if options.output == Format::Table {
        for problem in &mut answers.problems {
            next_steps::select_local_peer(problem, options);
        }
        if running.is_empty() {
            problems::print_unknown(console, &network, "because no peer answers")?;
            writeln!(console.out)?;
        } else {
            answers.print(&network, console)?;
        }
        several::table(console, &asked)?;
    } else {
        console.value(options.output, &asked)?;
    }
    answers.judge(check)
}

/// The mutes of a peer that apply to the whole network.
async fn read_mutes(options: &GlobalOptions) -> Result<Vec<Mute>, Failure> {
    let mut mutes = list_problems(&options.connect().await?, false).await?.mutes;
    mutes.retain(|mute| is_mute_shared(&mute.code, &mute.subject));
    Ok(mutes)
}

/// Lets the selected peer ask the other peers of its network.
pub(super) async fn show_through_peer(
    options: &GlobalOptions,
    check: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = options.connect().await?;
    let v1::Status { name, network, uri, .. } = client.status().await?;
    let mut list = list_problems(&client, true).await?;
    let known = client.answer(client.node().list_members(ListMembersRequest {})).await?.members;
    let mut answers = NetworkAnswers {
        problems: list.problems.into_iter().map(Problem::from).collect(),
        silent: Vec::new(),
        unknown_count: list.unknown_peer_count as usize + usize::from(list.health.is_empty()),
    };
    for peer in &list.unknown_peers {
        if known.iter().any(|member| peer_name(&member.uri, &uri) == peer && member.state == "away") {
            answers.add_silent(peer, &list.mutes);
            answers.unknown_count = answers.unknown_count.saturating_sub(1);
        }
    }
    if options.output == Format::Table {
        next_steps::adapt_to_peer(&mut answers.problems, options, &name);
        answers.print(&network, console)?;
        members::members(options, console).await?;
        print_isolated(&known, console)?;
    } else {
        list.problems = answers.problems.iter().cloned().map(v1::Problem::from).collect();
        console.value(options.output, &list)?;
    }
    answers.judge(check)
}

/// Names the members that would reach no other site without the only member that has a public address. That
/// is no problem yet, so it does not affect the exit code.
fn print_isolated(known: &[v1::MemberInfo], console: &mut Console<'_>) -> Result<(), Failure> {
    let isolated: Vec<&v1::MemberInfo> =
        known.iter().filter(|member| !member.alone_without.is_empty()).collect();
    let Some(first) = isolated.first() else { return Ok(()) };
    let office = escape::text(&first.alone_without);
    let names: Vec<&str> = isolated.iter().map(|member| member.name.as_str()).collect();
    writeln!(
        console.out,
        "\nWithout {office}, these would reach no other site: {}.",
        escape::text(&names.join(", "))
    )?;
    Ok(writeln!(
        console.out,
        "To see why, run `sorcha-peer peers` there. A second peer with a forwarded port would help."
    )?)
}
