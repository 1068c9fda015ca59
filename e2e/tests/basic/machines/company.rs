//! A company's DNS servers and CA.

use std::net::UdpSocket;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::lab::{self, Host};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{lab_or_skip, needs, programs, require};

use crate::machines::SOON;

/// Passes the queries that arrive at 127.0.0.2 to the host's own DNS server, late. Ends when none has come
/// for a long time.
fn forward_slowly(host: &Host) -> anyhow::Result<()> {
    let (front, back) = host.enter(|| (UdpSocket::bind("127.0.0.2:53"), UdpSocket::bind("127.0.0.1:0")))?;
    let front = front?;
    let back = back?;
    front.set_read_timeout(Some(SOON))?;
    back.set_read_timeout(Some(SOON))?;
    std::thread::spawn(move || -> std::io::Result<()> {
        let mut packet = [0; 1500];
        loop {
            let (length, client) = front.recv_from(&mut packet)?;
            std::thread::sleep(Duration::from_millis(200));
            back.send_to(&packet[..length], "127.0.0.1:53")?;
            let length = back.recv(&mut packet)?;
            front.send_to(&packet[..length], client)?;
        }
    });
    Ok(())
}

#[test]
fn a_service_name_is_found_at_a_slow_company_server_beside_a_fast_public_one() -> anyhow::Result<()> {
    let lab = lab_or_skip!("dnsmasq");
    let public = lab.public.host()?;
    let office_host = lab.public.host()?;
    let shop_host = lab.public.host()?;
    let shared =
        ["--local=/corp.test/".to_owned(), format!("--host-record=office.corp.test,{}", office_host.ipv4)];
    let record =
        |service: &str, port: u16| format!("--srv-host=_{service}._tcp.corp.test,office.corp.test,{port}");
    let _public = lab::dnsmasq(
        &public,
        &[&shared[..], &[record("split", 1), format!("--listen-address={}", public.ipv4)]].concat(),
    )?;
    let _company =
        lab::dnsmasq(&shop_host, &[&shared[..], &[record("split", 7450), record("inside", 7450)]].concat())?;
    forward_slowly(&shop_host)?;
    let office = Solo::prepare("office")?.on(office_host)?;
    let shop = office.beside("shop")?.on(shop_host)?;
    let _office = office.start()?;
    let company = "nameserver 127.0.0.2\n";
    let public = format!("nameserver {}\n", public.ipv4);
    for (service, servers) in [
        ("inside", format!("{company}{public}")),
        ("split", format!("{company}{public}")),
        ("inside", format!("{public}{company}")),
    ] {
        shop.machine()?.resolve_by(&servers)?;
        shop.configure(&format!("bootstrap: {{addresses: [_{service}._tcp.corp.test]}}\n"))?;
        let mut preflight =
            shop.machine()?.run(programs::command("sorcha-peer").arg("preflight").arg(shop.config_file()));
        let report = programs::run(&mut preflight)?.text();
        ensure!(report.contains(&format!("{} answers", office.uri())), "{service} by {servers}: {report}");
    }
    Ok(())
}

/// Creates `ca/` with the subject `$0`. The lines in `$1` are the directory name that it permits, if there
/// are any.
const CREATE_CA: &str = r#"rm -r ca; mkdir ca
cat >openssl.cnf <<END
[req]
distinguished_name = unused
[unused]
[ca]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign
subjectAltName = URI:spiffe://solo.test
subjectKeyIdentifier = hash
${1:+nameConstraints = critical, permitted;dirName:permitted}
[permitted]
$1
END
openssl req -x509 -config openssl.cnf -extensions ca -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 \
    -multivalue-rdn -subj "$0" -keyout ca/ca.key -out ca/ca.crt"#;

#[test]
fn a_ca_whose_names_repeat_a_type_issues_certificates_that_peers_and_openssl_accept() -> anyhow::Result<()> {
    require!(needs::program("openssl"));
    for (subject, permitted) in [
        ("/CN=Peers", "0.DC = com\n1.DC = example"),
        ("/DC=com/DC=example/CN=Peers", ""),
        ("/DC=com/DC=example/CN=Services/CN=Peers", "0.DC = com\n1.DC = example\nCN = Services"),
        ("/C=DE/O=Example+OU=IT/CN=Peers", "C = DE\nO = Example\n+OU = IT"),
    ] {
        let peer = Solo::prepare("alice")?;
        let run =
            |command: &mut Command| programs::run(command.current_dir(peer.path()))?.ok().context(subject);
        run(Command::new("sh").args(["-ec", CREATE_CA, subject, permitted]))?;
        peer.issue("ca", &[]).context(subject)?;
        run(programs::command("sorcha-peer").args(["config", "check", "peer.yaml"]))?;
        run(Command::new("openssl").args(["verify", "-CAfile", "ca/ca.crt", "tls/tls.crt"]))?;
    }
    Ok(())
}
