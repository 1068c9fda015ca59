//! `init` and `join` start a service that works under systemd's sandbox, whatever the administrator's shell
//! was like.

use anyhow::ensure;
use sorcha_e2e::lab::{self, Host, Lab};
use sorcha_e2e::{lab_or_skip, require};

use crate::packages::machine::{Machine, check_needs, package, tarball};

fn installed(host: &Host) -> anyhow::Result<Machine> {
    let machine = Machine::with_systemd(host)?;
    machine.install(&package("sorcha-peer_")?)?;
    Ok(machine)
}

#[test]
fn the_service_runs_with_any_umask_and_state_directory() -> anyhow::Result<()> {
    require!(check_needs());
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let machine = installed(&host)?;
    machine.shell("install -d -m 755 -o nobody home/ann; mkdir -p /mnt/disk/lost+found /srv/full; touch /srv/full/other")?;
    for (umask, state) in [
        ("027", "/srv/sorcha"),
        ("077", "/srv/new parent/100% \"state\""),
        ("077", "/mnt/disk"),
        ("022", "home/ann/sorcha"),
        ("022", "/var/tmp/sorcha-state"),
        ("027", "/var/lib/sorcha"),
    ] {
        machine.shell(&format!(
            "rm -r /etc/sorcha; umask {umask}; sorcha-peer init acme --name office --state '{state}'
             sorcha-peer submit --text hello; sorcha-peer invite berlin; test -s '{state}/store/tail'
             setpriv --reuid nobody --regid nogroup --groups sorcha test -r '{state}/admin.token'
             if setpriv --reuid nobody --regid nogroup --clear-groups test -r '{state}/admin.token'; then exit 1; fi
             systemctl stop sorcha-peer; sorcha-peer store repair '{state}'; systemctl start sorcha-peer"
        ))?;
        machine.await_status("transactions", 1)?;
        machine.shell("systemctl stop sorcha-peer")?;
    }
    machine.shell("test ! -e /etc/systemd/system/sorcha-peer.service.d/state.conf; rm /etc/sorcha/peer.yaml; chmod 700 /root")?;
    for (state, advice) in
        [("root/sorcha", "cannot enter /root"), ("/srv/full", "chown -R sorcha: /srv/full")]
    {
        let refused = machine.run(&["sorcha-peer", "init", "acme", "--name", "office", "--state", state])?;
        ensure!(refused.code == Some(1) && refused.err.contains(advice), "{refused:?}");
        machine.shell(&format!("test ! -e /etc/sorcha/peer.yaml; test ! -e {state}/members"))?;
    }
    let output = machine.shell("SORCHA_SITE=berlin sorcha-peer init acme --name office --state /srv/last")?;
    ensure!(output.contains("does not get SORCHA_SITE: set site"), "{output}");
    let output = machine.shell("dpkg --purge sorcha-peer; test -s /srv/last/store/tail")?;
    ensure!(output.contains("/srv/last"), "{output}");
    machine.shell("test ! -e /etc/systemd/system/sorcha-peer.service.d").map(drop)
}

#[test]
fn the_service_dials_through_the_proxy_that_join_has_used() -> anyhow::Result<()> {
    require!(check_needs());
    let lab = lab_or_skip!("squid");
    let [office_host, shop_host, proxy_host] = [lab.public.host()?, lab.public.host()?, lab.public.host()?];
    let _squid = lab::squid(&proxy_host)?;
    for address in office_host.addresses() {
        shop_host.script(&format!("ip route add prohibit {address}"))?;
    }
    let office = installed(&office_host)?;
    let shop = installed(&shop_host)?;
    office.shell("sorcha-peer init acme --name office")?;
    let invitation = office.run(&["sorcha-peer", "invite", "shop"])?.ok()?.text();
    shop.shell(&format!(
        "HTTPS_PROXY=http://shop:secret@{}:3128 sorcha-peer join {invitation}",
        proxy_host.ipv4
    ))?;
    shop.await_status("peersLinked", 1)
}

#[test]
fn the_tarball_gives_a_service_with_its_own_user() -> anyhow::Result<()> {
    require!(check_needs());
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let machine = Machine::with_systemd(&host)?;
    machine.copy_in(&tarball()?, "sorcha.tar.gz")?;
    machine.shell("umask 027; tar -xzf sorcha.tar.gz -C /usr/local --strip-components=1; sorcha-peer init acme --name office")?;
    ensure!(machine.service_state()? == "active enabled");
    machine.shell("sorcha-peer submit --text hello; sorcha-peer invite berlin")?;
    let others = machine.shell("find /var/lib/sorcha ! -user sorcha")?;
    ensure!(others.is_empty(), "not the service's: {others}");
    Ok(())
}

#[test]
fn the_static_program_loads_no_name_service_module() -> anyhow::Result<()> {
    /// A module that ends the program that loads it.
    const MODULE: &str =
        "#include <unistd.h>\n__attribute__((constructor)) static void end(void) { _exit(99); }";
    require!(check_needs());
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let mut machine = Machine::without_systemd(&host)?;
    machine.install(&package("sorcha-peer_")?)?;
    machine.start(&["sorcha-peer", "init", "acme", "--name", "office"])?;
    machine.shell(&format!(
        "echo '{MODULE}' | cc -shared -fPIC -x c -o /usr/lib/libnss_fatal.so.2 -
         echo 'hosts: fatal files dns' >/etc/nsswitch.conf; echo '127.0.0.1 office.test' >>/etc/hosts"
    ))?;
    ensure!(
        machine.run(&["getent", "hosts", "office.test"])?.code == Some(99),
        "other programs load the module"
    );
    // The API refuses a name that is not its own, which shows that the command has resolved it.
    let status = machine.run(&["sorcha-peer", "status", "--api", "office.test:7451"])?;
    ensure!(status.err.contains("host 'office.test:7451' is not this machine"), "{status:?}");
    let invitation =
        machine.run(&["sorcha-peer", "invite", "shop", "--address", "office.test"])?.ok()?.text();
    machine
        .shell(&format!("sorcha-peer join --no-start --config shop.yaml --state shop {invitation}"))
        .map(drop)
}
