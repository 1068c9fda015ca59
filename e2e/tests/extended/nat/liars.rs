//! STUN servers that are wrong, silent, slow or lying are outvoted or time out.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::ensure;
use sorcha_e2e::lab::{Host, Ports};
use sorcha_e2e::{figure, lab_or_skip};

use crate::nat::look;

/// A server's behaviour: maps a request and its source to a delay and a response.
type Manner = fn(&[u8], SocketAddr) -> (Duration, Vec<u8>);

/// A Binding success for a request (RFC 8489 § 14.2).
fn answer(request: &[u8], mapped: SocketAddr) -> Vec<u8> {
    let SocketAddr::V4(mapped) = mapped else { return Vec::new() };
    let cookie = [0x21, 0x12, 0xA4, 0x42];
    let port = (mapped.port() ^ 0x2112).to_be_bytes();
    let host: Vec<u8> = mapped.ip().octets().iter().zip(cookie).map(|(byte, by)| byte ^ by).collect();
    let id = request.get(8..20).unwrap_or_default();
    [&[1, 1, 0, 12][..], &cookie, id, &[0, 0x20, 0, 8, 0, 1], &port, &host].concat()
}

fn honest(request: &[u8], from: SocketAddr) -> (Duration, Vec<u8>) {
    (Duration::ZERO, answer(request, from))
}

fn lies(request: &[u8], _: SocketAddr) -> (Duration, Vec<u8>) {
    (Duration::ZERO, answer(request, SocketAddr::from((Ipv4Addr::new(203, 0, 113, 66), 7450))))
}

fn nonsense(request: &[u8], _: SocketAddr) -> (Duration, Vec<u8>) {
    (Duration::ZERO, answer(request, SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))))
}

fn other_id(request: &[u8], from: SocketAddr) -> (Duration, Vec<u8>) {
    let other: Vec<u8> = request.iter().rev().copied().collect();
    (Duration::ZERO, answer(&other, from))
}

fn speaks_http(_: &[u8], _: SocketAddr) -> (Duration, Vec<u8>) {
    (Duration::ZERO, b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec())
}

fn slow(request: &[u8], from: SocketAddr) -> (Duration, Vec<u8>) {
    (Duration::from_secs(4), answer(request, from))
}

fn silent(_: &[u8], _: SocketAddr) -> (Duration, Vec<u8>) {
    (Duration::from_secs(60), Vec::new())
}

/// Runs a STUN server on this host until the test ends, and returns its address.
fn serve(host: &Host, manner: Manner) -> anyhow::Result<String> {
    let at = SocketAddr::from((host.ipv4, 3478));
    let socket = host.enter(|| UdpSocket::bind(at))??;
    std::thread::spawn(move || {
        let mut buffer = [0; 600];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            let (pause, bytes) = manner(&buffer[..length], from);
            std::thread::sleep(pause);
            let _unsent = socket.send_to(&bytes, from);
        }
    });
    Ok(at.to_string())
}

#[test]
fn bad_servers_neither_mislead_nor_delay() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let home = lab.public.gateway(Ports::Kept)?;
    let alice = home.lan.host()?;
    let serve = |manner| serve(&lab.public.host()?, manner);
    let good = [serve(honest)?, serve(honest)?];
    let expected = home.outside.ipv4.to_string();
    let bad: [(&str, Manner, &str); 6] = [
        ("one that lies", lies, ""),
        ("one that says nonsense", nonsense, "which is not a possible address"),
        ("one that answers somebody else", other_id, "no answer within"),
        ("one that speaks HTTP", speaks_http, "no answer within"),
        ("one that is slow", slow, "no answer within"),
        ("one that is silent", silent, "no answer within"),
    ];
    for (name, manner, why) in bad {
        let (report, took) = look(&alice, &[vec![serve(manner)?], good.to_vec()].concat())?;
        let outside = &report["outside"][0];
        ensure!(
            outside["address"] == expected.as_str() && outside["kind"] == "endpoint-independent",
            "{name}: {report:#}"
        );
        let of_it = &report["servers"][0];
        let error = of_it["error"].as_str().unwrap_or_default();
        ensure!(error.contains(why) && of_it["outvoted"] == error.is_empty(), "{name}: {report:#}");
        figure(&format!("{name} beside two: {:.1} s", took.as_secs_f32()))?;
    }
    Ok(())
}
