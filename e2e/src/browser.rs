//! Headless Chromium, driven through ChromeDriver with the W3C WebDriver protocol.
//!
//! The browser contacts no other machine and keeps no state.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::plain::request;
use crate::ports::free_ports;
use crate::wait;

/// Timeout for starting the browser, loading a page or running a script.
const PATIENCE: Duration = Duration::from_secs(60);

/// WebDriver's code for the Tab key.
pub const TAB: char = '\u{e004}';
/// WebDriver's code for the Enter key.
pub const ENTER: char = '\u{e007}';

/// A browser with one page open.
pub struct Browser {
    driver: Child,
    address: String,
    session: String,
}

impl Browser {
    /// Starts a browser. The inner error says that ChromeDriver is missing.
    pub fn start(width: u32, height: u32) -> anyhow::Result<Result<Self, &'static str>> {
        let [port, ..] = free_ports()?;
        let mut driver = Command::new("chromedriver");
        driver.arg(format!("--port={port}")).stdout(Stdio::null()).stderr(Stdio::null());
        let Ok(driver) = driver.spawn() else {
            return Ok(Err("ChromeDriver is not installed (`apt-get install chromium-driver`)"));
        };
        let mut browser = Self { driver, address: format!("127.0.0.1:{port}"), session: String::new() };
        wait::until("ChromeDriver", PATIENCE, || browser.send("GET", "/status", &Value::Null).ok())?;
        let mut arguments: Vec<String> = [
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
        ]
        .map(str::to_owned)
        .into();
        arguments.push(format!("--window-size={width},{height}"));
        if rustix::process::geteuid().is_root() {
            // Chromium refuses to run as root with its sandbox.
            arguments.push("--no-sandbox".to_owned());
        }
        let wanted = json!({
            "browserName": "chrome",
            "goog:chromeOptions": {"args": arguments},
            // WebDriver's default is 30 s.
            "timeouts": {"script": PATIENCE.as_secs() * 1000},
        });
        let made = browser.send("POST", "/session", &json!({"capabilities": {"alwaysMatch": wanted}}))?;
        let session = made["sessionId"].as_str().context("no session was made")?;
        browser.session = format!("/session/{session}");
        Ok(Ok(browser))
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> anyhow::Result<Value> {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let answer = request(&self.address, method, path, None, &body, PATIENCE)?;
        let value = answer.json()["value"].take();
        ensure!(answer.code == 200, "{method} {path}: {}", value["message"].as_str().unwrap_or(&answer.body));
        Ok(value)
    }

    /// Opens a URL and waits until the page has loaded.
    pub fn open(&self, url: &str) -> anyhow::Result<()> {
        self.send("POST", &format!("{}/url", self.session), &json!({ "url": url })).map(drop)
    }

    /// Runs a script in the page and returns its result.
    pub fn run(&self, script: &str) -> anyhow::Result<Value> {
        self.send("POST", &format!("{}/execute/sync", self.session), &json!({"script": script, "args": []}))
    }

    /// Sends a Chrome DevTools Protocol command.
    pub fn devtools(&self, command: &str, parameters: &Value) -> anyhow::Result<Value> {
        let asked = json!({"cmd": command, "params": parameters});
        self.send("POST", &format!("{}/goog/cdp/execute", self.session), &asked)
    }

    /// Presses and releases a key, such as [`TAB`].
    pub fn press(&self, key: char) -> anyhow::Result<()> {
        let strokes = ["keyDown", "keyUp"].map(|stroke| json!({"type": stroke, "value": key}));
        let actions = json!({"actions": [{"type": "key", "id": "keyboard", "actions": strokes}]});
        self.send("POST", &format!("{}/actions", self.session), &actions).map(drop)
    }

    /// Gives the window this width in CSS pixels, and waits until the page has adapted. A narrow window
    /// behaves like a phone's.
    pub fn resize(&self, width: u32) -> anyhow::Result<()> {
        let window = json!({"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600});
        self.devtools("Emulation.setDeviceMetricsOverride", &window)?;
        self.run("return new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
            .map(drop)
    }

    /// Saves a PNG screenshot of the whole page, for manual review.
    pub fn picture(&self, file: &Path) -> anyhow::Result<()> {
        let picture = self.devtools("Page.captureScreenshot", &json!({"captureBeyondViewport": true}))?;
        let picture = STANDARD.decode(picture["data"].as_str().context("a picture")?)?;
        std::fs::create_dir_all(file.parent().context("a directory")?)?;
        std::fs::write(file, picture).with_context(|| file.display().to_string())
    }

    /// Waits until an expression is true in the page.
    pub fn until(&self, description: &str, limit: Duration, expression: &str) -> anyhow::Result<()> {
        let script = format!("return Boolean({expression})");
        let found = wait::until(description, limit, || self.run(&script).ok().filter(|value| *value == true));
        found.map(drop).with_context(|| self.text().unwrap_or_default())
    }

    /// The visible text of the page.
    pub fn text(&self) -> anyhow::Result<String> {
        let text = self.run("return document.body.innerText")?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if !self.session.is_empty() {
            // Closes the browser. If this fails, the browser exits with its driver.
            drop(self.send("DELETE", &self.session, &Value::Null));
        }
        drop(self.driver.kill());
        drop(self.driver.wait());
    }
}
