//! Runs one case: starts its servers, applies its load, and returns its figures.

use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use crate::arrivals::Arrivals;
use crate::cases::{Case, Load, Product};
use crate::nats::Nats;
use crate::options::Options;
use crate::orders::{Body, Orders};
use crate::peers::Peers;
use crate::sites::Sites;
use crate::system::System;
use crate::trace::Trace;
use crate::{backlog, plain_tcp};

pub(crate) fn run(case: &Case, options: &Options) -> Result<Value> {
    if !matches!(case.load, Load::Backlog(_)) {
        return measure_product(case, options);
    }
    std::thread::scope(|scope| {
        let control = scope.spawn(|| plain_tcp::measure(case, options));
        let mut figures = measure_product(case, options)?;
        let tcp = control.join().expect("the control does not panic")?;
        for (share, rate, tcp_rate) in [
            ("share", "kbit", "kbit"),
            ("steadyShare", "steadyKbit", "kbit"),
            ("frameShare", "frameKbit", "payloadKbit"),
        ] {
            figures[share] =
                json!(figures[rate].as_f64().zip(tcp[tcp_rate].as_f64()).map(|(ours, plain)| ours / plain));
        }
        figures["tcp"] = tcp;
        Ok(figures)
    })
}

fn measure_product(case: &Case, options: &Options) -> Result<Value> {
    let sites = Sites::create(case, options)?;
    let arrivals = Arc::<Arrivals>::default();
    let system: Box<dyn System> = match case.product {
        Product::Sorcha => Box::new(Peers::start(case, options, &sites)?),
        Product::Nats => Box::new(Nats::start(options, &sites)?),
    };
    let directory = options.keep.as_ref().map(|directory| directory.join(&case.name));
    let trace = Trace { sites: &sites, system: &*system, arrivals: &arrivals, directory };
    trace.prepare_directory()?;
    let figures = system.subscribe(case, &arrivals).and_then(|()| apply_load(case, options, &trace));
    let saved = trace.save_state("end");
    figures.and_then(|figures| saved.map(|()| figures))
}

fn apply_load(case: &Case, options: &Options, trace: &Trace) -> Result<Value> {
    let Trace { sites, system, arrivals, .. } = trace;
    let mut orders = Orders::new(options.seed.into());
    for register in case.registers {
        arrivals.add_awaited(&system.submit(register, &orders.draw(Body::SMALL))?);
    }
    arrivals.await_all("the first order arrives")?;
    sleep(options.settle);
    trace.save_state("start")?;
    let before = sites.count_traffic()?.total();
    let began = Instant::now();
    let count_bytes = || anyhow::Ok((sites.count_traffic()?.total() - before) as f64);
    match case.load {
        Load::Idle => trace.record_phase("idle", || {
            sleep(options.idle);
            Ok(json!({ "mbPerDay": count_bytes()? / began.elapsed().as_secs_f64() * 86_400.0 / 1e6 }))
        }),
        Load::Singles => trace.record_phase("singles", || {
            for _ in 0..options.singles {
                arrivals.add_awaited(&system.submit(case.registers[0], &orders.draw(case.body))?);
                sleep(Duration::from_secs(1));
            }
            arrivals.await_all("the single orders arrive")?;
            Ok(json!({ "bytesPerOrder": count_bytes()? / f64::from(options.singles) }))
        }),
        Load::Backlog(count) => backlog::measure(case, options, trace, orders, count),
    }
}
