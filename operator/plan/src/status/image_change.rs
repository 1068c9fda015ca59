//! Says what going back takes when the peers' image changes. The message appears with the reconcile that sees
//! the new manifest, also a paused one, and pods are replaced only by later reconciles.

use sorcha_crds::Pool;

use crate::kubernetes::{pod_template, rendered};
use crate::model::members::Members;
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;

/// The message, until every peer has the new image. The operator cannot tell from an image's name which of
/// the two is older.
pub(super) fn describe(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> Option<String> {
    let change = |pool: &Pool| {
        let current = observed.pools.get(&pool.name)?;
        let new = network.spec.image.clone().unwrap_or_else(|| rendered::default_image(observed, &pool.name));
        let applied = pod_template::image_of(&current.rendered.as_ref()?.template);
        // Only outdated pods count, because an admission webhook may rewrite the image of every pod.
        let outdated =
            members.wanted().filter(|it| it.pool == pool.name && (it.is_outdated || !current.is_settled));
        let of_pods = outdated.filter_map(|member| member.pod?.image.as_deref());
        let old = applied.into_iter().chain(of_pods).find(|image| *image != new)?;
        Some((old.to_owned(), new))
    };
    let (old, new) = network.pools.iter().find_map(change)?;
    Some(format!(
        "The image changes from {old} to {new}. A newer peer may migrate its store, and an older one then refuses to start on it. Going \
         back takes more than the previous image: each such peer needs a backup from before the upgrade, or an empty volume, which it \
         fills from the other peers. See \"Go back to an earlier version\" in docs/operating/upgrade.md."
    ))
}
