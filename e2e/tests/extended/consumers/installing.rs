//! The commands with which a README installs its library, and the unit tests that use `sorcha-peer dev`.

use std::process::Command;

use anyhow::ensure;
use sorcha_e2e::files::{read_source, repository};
use sorcha_e2e::libraries::Language;
use sorcha_e2e::programs;

use crate::consumers::client::Client;

/// Builds and runs the C# files of the current directory.
const RUN_DOTNET_TESTS: &str = r#"export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1 NUGET_PACKAGES="$BUILT/packages"
    export DOTNET_TieredPGO=0 DOTNET_TC_CallCountingDelayMs=FFFFF
    cp "$BUILT/worker/Worker.csproj" .
    "$PROGRAM" build --disable-build-servers -p:RunAnalyzers=false --source "$BUILT/feed" --output out
    "$PROGRAM" out/Worker.dll"#;

pub(crate) fn the_go_library_installs_without_a_module_proxy(_: &Client) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let readme = repository("clients/go/README.md");
    let readme = std::fs::read_to_string(readme)?;
    let commands: Vec<&str> = readme.lines().filter(|line| line.starts_with("    go ")).collect();
    std::os::unix::fs::symlink(repository(""), directory.path().join("sorcha"))?;
    let program = "package main\nimport peer \"sorcha.org/peer\"\nfunc main() { peer.FromEnv() }\n";
    std::fs::write(directory.path().join("main.go"), program)?;
    let script = format!("go mod init shop\n{}\ngo list -buildvcs=false -deps .", commands.join("\n"));
    let mut shell = Command::new("sh");
    let listed =
        programs::run(shell.args(["-ec", &script]).current_dir(&directory).env("GOPROXY", "off"))?.ok()?;
    assert!(listed.text().contains("sorcha.org/peer"), "{}", listed.text());
    Ok(())
}

/// The first fenced block below a heading of a page of this repository.
pub(crate) fn read_code_block(page: &str, heading: &str) -> anyhow::Result<String> {
    let text = read_source(page)?;
    let section = text.lines().skip_while(|line| *line != heading);
    let block: Vec<&str> = section
        .skip_while(|line| !line.starts_with("```"))
        .skip(1)
        .take_while(|line| *line != "```")
        .collect();
    ensure!(!block.is_empty(), "{page} has no code below '{heading}'");
    Ok(block.join("\n") + "\n")
}

pub(crate) fn the_unit_test_of_the_readme_passes(client: &Client) -> anyhow::Result<()> {
    let (folder, file, script, success) = match client.language {
        Language::Python => {
            ("python", "test_orders.py", r#""$PROGRAM" -S -m unittest -v test_orders 2>&1"#, "ok\n")
        }
        Language::TypeScript => (
            "typescript",
            "orders.test.mjs",
            r#"ln -s "$BUILT/node_modules" .; node --test --test-reporter=tap orders.test.mjs"#,
            "\nok 1",
        ),
        Language::Go => (
            "go",
            "orders_test.go",
            r#"go mod init shop; go mod edit -require sorcha.org/peer@v0.0.0 -replace "sorcha.org/peer=$BUILT/library"
            GOPROXY=off go test -v -vet=off -buildvcs=false"#,
            "--- PASS",
        ),
        Language::DotNet => ("dotnet", "OrdersTest.cs", RUN_DOTNET_TESTS, "passed: "),
    };
    let directory = tempfile::tempdir()?;
    let test = read_code_block(&format!("clients/{folder}/README.md"), "## Test your application")?;
    std::fs::write(directory.path().join(file), test)?;
    if client.language == Language::DotNet {
        std::fs::write(directory.path().join("Xunit.cs"), include_str!("Xunit.cs"))?;
    }
    let output = client.run_script(script, directory.path())?.ok()?.text();
    ensure!(output.contains(success), "no test has run: {output}");
    Ok(())
}

pub(crate) fn the_tests_of_the_library_pass(client: &Client) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    std::os::unix::fs::symlink(repository("clients"), directory.path().join("clients"))?;
    let script = match client.language {
        Language::Python => r#"cd clients/python/tests; "$PROGRAM" -B -S -m unittest"#.to_owned(),
        Language::TypeScript => {
            r#"cp -R clients/typescript/test .; ln -s "$BUILT/node_modules" "$BUILT/node_modules/sorcha/dist" .; node --test test/*"#
                .to_owned()
        }
        Language::Go => "cd clients/go; GOPROXY=off go test -vet=off -buildvcs=false".to_owned(),
        Language::DotNet => {
            std::fs::write(directory.path().join("Xunit.cs"), include_str!("Xunit.cs"))?;
            // The package hides its internal classes, so the tests compile the source.
            let sources = ["ConnectTimeout", "Line", "Watchdog"]
                .map(|class| format!("clients/dotnet/src/Transport/{class}.cs"))
                .join(" ");
            format!(
                "mkdir tests; cp Xunit.cs clients/dotnet/tests/*.cs {sources} tests; cd tests; {RUN_DOTNET_TESTS}"
            )
        }
    };
    client.run_script(&script, directory.path())?.ok()?;
    Ok(())
}
