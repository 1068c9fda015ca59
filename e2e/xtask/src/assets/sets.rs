//! Sets of programs that are installed or built, and kept: which, of which version, in which directory.
//!
//! A set counts as built once its stamp says so and every program is there.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result};

use super::{conda, go};
use crate::shell::{human, print_line, run as run_command};

/// Goes up whenever the same version is to be built in another way.
const RECIPE: &str = "1";

/// Flags for Go's compiler, by package. It writes no debug information, which the linker would drop anyway.
/// It does not inline (`-l`) in the largest trees of packages (measured on samples of `k8s.io/api` and
/// `client-go`: they compile a fifth faster).
const COMPILER_FLAGS: [&str; 4] = [
    "-gcflags=all=-dwarf=false",
    "-gcflags=k8s.io/api/...=-dwarf=false -l",
    "-gcflags=k8s.io/client-go/...=-dwarf=false -l",
    "-gcflags=k8s.io/kubernetes/...=-dwarf=false -l",
];

/// Programs of one version of a Go module, built together.
pub(super) struct Set {
    /// For people.
    pub(super) what: &'static str,
    pub(super) version: &'static str,
    /// Below the directory of all assets.
    pub(super) directory: &'static str,
    /// Lies beside the programs once all of them are built. Sets of one directory have a stamp each.
    stamp: &'static str,
    /// Oldest Go that compiles it, as its module says.
    pub(super) go: go::Version,
    /// Empty for a program that needs none.
    module: &'static str,
    /// Further modules that `main` imports, each with its version.
    more_modules: &'static [(&'static str, &'static str)],
    /// A program of our own that puts packages of the module together.
    main: Option<&'static str>,
    /// A directory of the module that is copied beside the programs.
    data: Option<&'static str>,
    /// Variables that are set to the version, `v` before it.
    version_in: &'static [&'static str],
    /// Package and the name of its program.
    programs: &'static [(&'static str, &'static str)],
    /// Packages of conda-forge that have programs of this version. These need not be built.
    conda_packages: &'static [&'static str],
    /// A program that is copied from another set, if that set is built.
    borrowed: Option<(&'static str, &'static Set)>,
}

/// What most sets have in common.
const COMMON: Set = Set {
    what: "",
    version: "",
    directory: "",
    stamp: ".stamp",
    go: (1, 26),
    module: "",
    more_modules: &[],
    main: None,
    data: None,
    version_in: &[],
    programs: &[],
    conda_packages: &[],
    borrowed: None,
};

/// API servers with their controllers. The release's own module says which etcd belongs to it.
const API_SERVER: Set = Set {
    what: "Kubernetes",
    module: go::KUBERNETES,
    version_in: &["k8s.io/component-base/version.gitVersion", "k8s.io/client-go/pkg/version.gitVersion"],
    programs: &[
        ("go.etcd.io/etcd/server/v3", "etcd"),
        ("k8s.io/kubernetes/cmd/kube-apiserver", "kube-apiserver"),
        ("k8s.io/kubernetes/cmd/kube-controller-manager", "kube-controller-manager"),
        ("k8s.io/kubernetes/cmd/kubectl", "kubectl"),
    ],
    ..COMMON
};

/// The oldest and the newest supported release: the ends of what k8s-openapi 0.29 knows.
pub(super) const OLDEST: Set = Set {
    version: "1.33.4",
    directory: "1.33.4",
    go: (1, 24),
    conda_packages: &["kubernetes-server", "kubernetes-client"],
    // Only the API server talks to etcd, so a second version of it would test nothing of ours.
    borrowed: Some(("etcd", &NEWEST)),
    ..API_SERVER
};
pub(super) const NEWEST: Set = Set { version: "1.37.2", directory: "1.37.2", ..API_SERVER };

/// Both major versions of Helm that people use.
pub(super) const HELM_3: Set = Set {
    what: "Helm",
    version: "3.19.0",
    directory: "helm3",
    module: "helm.sh/helm/v3",
    version_in: &["helm.sh/helm/v3/internal/version.version"],
    programs: &[("helm.sh/helm/v3/cmd/helm", "helm")],
    conda_packages: &["kubernetes-helm"],
    ..COMMON
};
pub(super) const HELM_4: Set = Set {
    version: "4.2.0",
    directory: "helm4",
    module: "helm.sh/helm/v4",
    version_in: &["helm.sh/helm/v4/internal/version.version"],
    programs: &[("helm.sh/helm/v4/cmd/helm", "helm")],
    ..HELM_3
};

/// Speaks gRPC without a client of its own, as docs/guides/applications.md shows it.
pub(super) const GRPCURL: Set = Set {
    what: "grpcurl",
    version: "1.9.3",
    directory: "grpcurl",
    module: "github.com/fullstorydev/grpcurl",
    version_in: &["main.version"],
    programs: &[("github.com/fullstorydev/grpcurl/cmd/grpcurl", "grpcurl")],
    conda_packages: &["grpcurl"],
    ..COMMON
};

/// Signs certificate authorities where a manifest names an issuer.
pub(super) const CERT_MANAGER: Set = Set {
    what: "cert-manager",
    version: "1.21.3",
    directory: "cert-manager",
    module: "github.com/cert-manager/cert-manager",
    main: Some(include_str!("cert_manager.go")),
    data: Some("deploy/crds"),
    programs: &[(".", "cert-manager")],
    ..COMMON
};

/// Judges an object with kstatus, as Flux does, and with a script in the Lua interpreter of Argo CD.
pub(super) const GITOPS_HEALTH: Set = Set {
    what: "kstatus",
    version: "0.37.2",
    directory: "gitops-health",
    module: "sigs.k8s.io/cli-utils",
    more_modules: &[("github.com/yuin/gopher-lua", "1.1.1")],
    main: Some(include_str!("gitops_health.go")),
    programs: &[(".", "gitops-health")],
    ..COMMON
};

/// What `cargo xtask bench jetstream` compares with.
pub(super) const NATS_SERVER: Set = Set {
    what: "NATS",
    version: "2.15.4",
    go: (1, 27),
    directory: "nats",
    module: "github.com/nats-io/nats-server/v2",
    programs: &[("github.com/nats-io/nats-server/v2", "nats-server")],
    ..COMMON
};

/// Checks the GitHub workflows in `cargo xtask lint`.
pub(super) const ACTIONLINT: Set = Set {
    what: "actionlint",
    version: "1.7.12",
    directory: "actionlint",
    module: "github.com/rhysd/actionlint",
    programs: &[("github.com/rhysd/actionlint/cmd/actionlint", "actionlint")],
    conda_packages: &["actionlint"],
    ..COMMON
};

/// Connects a peer to an MQTT broker, as docs/guides/tools.md shows it.
pub(super) const BENTO: Set = Set {
    what: "Bento",
    version: "1.8.2",
    directory: "bento",
    module: "github.com/warpstreamlabs/bento",
    main: Some(include_str!("bento.go")),
    programs: &[(".", "bento")],
    ..COMMON
};

/// The name server of a node.
const COREDNS: Set = Set {
    what: "CoreDNS",
    version: "1.15.0",
    directory: "coredns",
    module: "github.com/coredns/coredns",
    main: Some(include_str!("coredns.go")),
    programs: &[(".", "coredns")],
    ..COMMON
};

/// These are built with the same versions of the packages that they have in common, so that Go compiles each
/// package once. Kubernetes may thus get a newer version of a dependency than its release has.
const SHARING_PACKAGES: [&Set; 3] = [&NEWEST, &COREDNS, &CERT_MANAGER];

/// What a node of the newest release needs beside its API server.
pub(super) const NODE_EXTRAS: [Set; 3] = [
    Set {
        what: "a node of Kubernetes",
        stamp: ".stamp-node",
        programs: &[
            ("k8s.io/kubernetes/cmd/kube-scheduler", "kube-scheduler"),
            ("k8s.io/kubernetes/cmd/kube-proxy", "kube-proxy"),
            ("k8s.io/kubernetes/cmd/kubelet", "kubelet"),
        ],
        ..NEWEST
    },
    COREDNS,
    Set {
        what: "pause",
        version: "1",
        directory: "pause",
        main: Some(include_str!("pause.go")),
        programs: &[(".", "pause")],
        ..COMMON
    },
];

impl Set {
    /// What the stamp of a finished build says.
    fn stamp_text(&self) -> String {
        format!("{} {}, recipe {RECIPE}\n", self.what, self.version)
    }

    /// Where its programs are once they are built, with all assets below `assets`.
    pub(super) fn paths(&self, assets: &Path) -> impl Iterator<Item = PathBuf> {
        let directory = assets.join(self.directory);
        self.programs.iter().map(move |(_, program)| directory.join(program))
    }

    /// Whether nothing is to be done.
    pub(super) fn is_built(&self, assets: &Path) -> bool {
        let stamp = std::fs::read_to_string(assets.join(self.directory).join(self.stamp));
        stamp.is_ok_and(|found| found == self.stamp_text()) && self.paths(assets).all(|path| path.is_file())
    }

    /// The Go modules that its `go.mod` requires, each with its version.
    fn required_modules(&self) -> Vec<(&'static str, &'static str)> {
        let own = (self.module, self.version);
        let sharing = SHARING_PACKAGES.map(|set| (set.module, set.version));
        if sharing.contains(&own) { sharing.to_vec() } else { [[own].as_slice(), self.more_modules].concat() }
    }

    /// Installs or builds all programs, or waits for another call that does.
    pub(super) fn build(&self, assets: &Path) -> Result<()> {
        let what = self.what;
        let version = self.version;
        let directory = assets.join(self.directory);
        let work = directory.join("module");
        std::fs::create_dir_all(&work).with_context(|| format!("{} cannot be made", work.display()))?;
        let lock = File::create(directory.join(".lock"))?;
        if lock.try_lock().is_err() {
            print_line(&format!("{what} {version}: another call builds it; waiting for its end"));
            lock.lock()?;
            if self.is_built(assets) {
                return Ok(());
            }
        }
        let names: Vec<&str> = self.programs.iter().map(|(_, program)| *program).collect();
        let mut installed = conda::install(self.conda_packages, version, &names, &directory)?;
        if let Some((program, lender)) = self.borrowed.filter(|(_, lender)| lender.is_built(assets)) {
            std::fs::copy(assets.join(lender.directory).join(program), directory.join(program))?;
            installed.push(program);
        }
        let to_build: Vec<_> =
            self.programs.iter().filter(|(_, program)| !installed.contains(program)).collect();
        if !to_build.is_empty() {
            go::write_module(&work, &self.required_modules(), self.go)?;
        }
        if let Some(main) = self.main {
            std::fs::write(work.join("main.go"), main)?;
        }
        let variables = self.version_in.iter().map(|variable| format!(" -X {variable}=v{version}"));
        let flags = format!("-s -w{}", variables.collect::<String>());
        for (package, program) in to_build {
            print_line(&format!("{what} {version}: building {program} (some minutes the first time)"));
            let started = Instant::now();
            // Built aside and moved, so that no incomplete program is ever run, and none that runs is written
            // over.
            let aside = work.join(program);
            let mut go = go::command(&work, &["build", "-mod=mod", "-trimpath", "-ldflags", &flags, "-o"]);
            run_command(go.arg(&aside).args(COMPILER_FLAGS).arg(package))?;
            std::fs::rename(&aside, directory.join(program))?;
            print_line(&format!("{what} {version}: {program} took {}", human(started.elapsed())));
        }
        if let Some(data) = self.data {
            go::copy_data(&work, self.module, data, &directory)?;
        }
        std::fs::write(directory.join(self.stamp), self.stamp_text())?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_counts_only_when_it_is_whole() {
        let assets = tempfile::tempdir().expect("a temporary directory");
        let set = &OLDEST;
        let directory = assets.path().join(set.directory);
        std::fs::create_dir(&directory).expect("it can be made");
        std::fs::write(directory.join(set.stamp), set.stamp_text()).expect("it can be written");
        assert!(!set.is_built(assets.path()), "the programs are missing");
        for path in set.paths(assets.path()) {
            std::fs::write(path, "").expect("it can be written");
        }
        assert!(set.is_built(assets.path()));
        assert!(!NEWEST.is_built(assets.path()), "it is another release");
    }

    #[test]
    fn sets_that_share_a_directory_do_not_take_each_other_for_themselves() {
        let all: Vec<&Set> = NODE_EXTRAS
            .iter()
            .chain([&HELM_3, &HELM_4, &OLDEST, &NEWEST, &GRPCURL, &CERT_MANAGER, &NATS_SERVER, &ACTIONLINT])
            .chain([&GITOPS_HEALTH, &BENTO])
            .collect();
        for (at, one) in all.iter().enumerate() {
            for other in &all[at + 1..] {
                let same = one.directory == other.directory && one.stamp == other.stamp;
                assert!(!same, "{} and {} have one stamp", one.what, other.what);
            }
        }
    }
}
