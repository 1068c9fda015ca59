//! Finds an application's permissions that do not do what they seem to in its network. The same checks serve
//! the entries of `spec.applications` and declared applications.

use sorcha_crds::{Application, Pool, Problem};
use sorcha_text::private_name_warning;

use crate::applications::pool_of;
use crate::model::network::Validated;
use crate::model::wanted_register::{self, WantedRegister};
use crate::names;

/// Compares permissions with the registers and pools of a network.
pub(crate) struct PermissionCheck<'a> {
    network: &'a Validated,
    private: Vec<WantedRegister>,
}

impl<'a> PermissionCheck<'a> {
    pub(crate) fn new(network: &'a Validated) -> Self {
        Self { network, private: wanted_register::wanted(network) }
    }

    /// Permissions that could publish private data: a peer that is no member of a private register takes its
    /// short name for an open register. `path` is that of the application's fields.
    pub(crate) fn find_refusals(&self, path: &str, application: &Application) -> Vec<Problem> {
        let spec = &self.network.spec;
        let mut refusals = Vec::new();
        for name in application.write.iter().filter(|name| !spec.open_registers.contains(name)) {
            let full_name = format!("{}/{}", spec.tls.trust_domain, name.to_ascii_lowercase());
            if self.find_private(&full_name).is_some() {
                let message = format!(
                    "'{name}' would be an open register, which every peer can read: write {full_name} for the private one, or list \
                     '{name}' in spec.openRegisters."
                );
                refusals.push(Problem::new(format!("{path}.write"), message));
            }
        }
        refusals
    }

    /// Permissions that are probably mistakes. `path` is that of the application's fields.
    pub(crate) fn find_warnings(&self, path: &str, application: &Application) -> Vec<Problem> {
        let Some(pool) = self.network.pool(pool_of(application)) else { return Vec::new() };
        let mut warnings = Vec::new();
        for (field, registers) in application.permissions() {
            let messages = registers.iter().filter_map(|name| {
                let unknown = || self.describe_unknown_private(name).filter(|_| field == "writePrivate");
                self.describe_doubt(pool, name).or_else(unknown)
            });
            warnings.extend(messages.map(|message| Problem::new(format!("{path}.{field}"), message)));
        }
        warnings
    }

    fn find_private(&self, full_name: &str) -> Option<&WantedRegister> {
        self.private.iter().find(|register| register.name == full_name)
    }

    /// Why a permission for this register will not do what it seems to at the peers of a pool.
    fn describe_doubt(&self, pool: &Pool, name: &str) -> Option<String> {
        let network = self.network;
        let full_name = format!("{}/{name}", network.spec.tls.trust_domain);
        let is_listed = network.spec.open_registers.iter().any(|open| open == name);
        if !is_listed && self.find_private(&full_name).is_some() {
            return Some(format!(
                "'{name}' is an open register, which every peer may read: write {full_name} for the private one."
            ));
        }
        if let Some(register) = self.find_private(name) {
            let mut peers = (0..pool.peers()).map(|ordinal| names::peer(&network.name, &pool.name, ordinal));
            let outsider = peers.find(|peer| !register.has_member(&network.peer_uri(peer)))?;
            return Some(format!(
                "{outsider} serves the application, but is not a member of '{name}': add all peers of its pool."
            ));
        }
        let is_held = name.contains(['*', '/'])
            || pool.hold.as_ref().is_none_or(|held| held.iter().any(|register| register == name));
        (!is_held).then(|| {
            format!("the peers of pool {} do not store '{name}': add it to the pool's hold list.", pool.name)
        })
    }

    /// Why a name is not that of a private register. The registers of partners are not in this manifest, so
    /// their names pass.
    fn describe_unknown_private(&self, name: &str) -> Option<String> {
        let own_domain = &self.network.spec.tls.trust_domain;
        let is_own = name.split_once('/').is_some_and(|(domain, _)| domain == own_domain);
        if is_own && !name.contains('*') && self.find_private(name).is_none() {
            return Some(format!(
                "'{name}' is not in spec.registers: correct the name, or add the register there."
            ));
        }
        private_name_warning(name).map(|warning| format!("{warning}."))
    }
}
