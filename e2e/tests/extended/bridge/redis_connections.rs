//! The bridge reaches a real Redis over TLS, past a replica and through a Sentinel, or says why it cannot.

use std::path::Path;

use anyhow::Context as _;
use rcgen::{CertificateParams, KeyPair};
use sorcha_e2e::client::text;
use sorcha_e2e::{ports, programs, wait};

use crate::bridge::installation::blueprint::{blueprint, publication};
use crate::bridge::installation::redis::{Redis, skip_without_redis};
use crate::bridge::program::Bridge;
use crate::bridge::site::{self, Sharing};
use crate::bridge::{REGISTER, SOON};

/// Writes a self-signed certificate for 127.0.0.1, followed by its key.
fn write_certificate(file: &Path) -> anyhow::Result<()> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = CertificateParams::new(["127.0.0.1".to_owned()])?.self_signed(&key)?;
    Ok(std::fs::write(file, certificate.pem() + &key.serialize_pem())?)
}

fn restart(bridge: &mut Bridge, redis: &str, roots: &Path) -> anyhow::Result<()> {
    bridge.set("SERVICES_REDIS", redis);
    let mut command = programs::command_of(&std::path::absolute(&bridge.program)?);
    command.current_dir(&bridge.directory).arg("run").env("SSL_CERT_FILE", roots).env_remove("SSL_CERT_DIR");
    command.envs(bridge.settings.iter().map(|(name, value)| (format!("SORCHA_BRIDGE_{name}"), value)));
    bridge.process.spawn(&mut command)
}

#[test]
fn each_usual_connection_string_reaches_the_primary_or_status_gives_the_reason() -> anyhow::Result<()> {
    skip_without_redis!();
    let directory = tempfile::tempdir()?;
    let [trusted, other] = ["trusted.pem", "other.pem"].map(|name| directory.path().join(name));
    write_certificate(&trusted)?;
    write_certificate(&other)?;
    let [tls_port, closed_port, _] = ports::free_ports()?;
    let pem = trusted.display();
    let server = Redis::start_with(&format!(
        "tls-port {tls_port}\ntls-cert-file {pem}\ntls-key-file {pem}\ntls-auth-clients no\nuser bridge on >secret ~* +@all"
    ))?;
    let primary = server.client().address;
    let followers = [
        Redis::start_with(&format!("replicaof {}", primary.replace(':', " ")))?,
        Redis::start_with(&format!("sentinel monitor main {} 2", primary.replace(':', " ")))?,
    ];
    let [replica, sentinel] = followers.each_ref().map(|redis| redis.client().address);

    let [home] = &mut site::start_sharing(Sharing::Listed, ["home"])?;
    home.bridge.await_state(REGISTER, "current")?;
    let sealed = blueprint("Orders");
    home.await_sealed(REGISTER, &home.submit(&publication(REGISTER, &sealed))?)?;

    for setting in [
        format!("127.0.0.1:{tls_port},user=bridge,password=secret,ssl=true"),
        format!("rediss://127.0.0.1:{tls_port}"),
        format!("127.0.0.1:{closed_port},{replica},{primary}"),
        format!("{sentinel},serviceName=main,user=bridge,password=secret"),
    ] {
        home.bridge.process.kill();
        server.client().run(&["FLUSHALL"])?;
        restart(&mut home.bridge, &setting, &trusted)?;
        wait::until(&setting, SOON, || server.client().blueprint(text(&sealed["id"])))
            .with_context(|| format!("{}", home.bridge.register(REGISTER)))?;
    }
    for (setting, reason) in [
        (format!("rediss://127.0.0.1:{tls_port}"), "certificate"),
        (format!("{sentinel},serviceName=mian"), "does not know the serviceName 'mian'"),
        (replica, "read-only replica"),
    ] {
        restart(&mut home.bridge, &setting, &other)?;
        home.bridge
            .await_register(REGISTER, reason, |register| register["warnings"].to_string().contains(reason))?;
    }
    Ok(())
}
