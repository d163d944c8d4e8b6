//! Namespaces that have an operator of their own, which the operator of all namespaces leaves alone.

use std::time::Duration;

use k8s_openapi::{
    api::coordination::v1::Lease,
    apimachinery::pkg::apis::meta::v1::MicroTime,
    jiff::{SignedDuration, Timestamp},
};
use kube::{ResourceExt, runtime::reflector::ObjectRef};

use super::Caches;
use crate::names;

/// Time without a renewal after which a Lease counts as left behind. Argo CD deletes no Leases, so one stays after
/// its operator is removed.
const ABANDONED_AFTER: SignedDuration = SignedDuration::from_mins(10);

/// Least time for which a Lease is watched before that. After an outage of the cluster, every Lease is old.
const WATCHED_FOR: SignedDuration = SignedDuration::from_mins(1);

/// The operator that manages the rooms of a namespace.
#[derive(Debug)]
pub struct OtherOperator {
    /// Why this operator must not manage them.
    pub why: String,
    /// Time after which it may, unless the Lease is renewed.
    pub abandoned_in: Duration,
}

pub async fn managed_by_another(caches: &Caches, namespace: &str) -> Option<OtherOperator> {
    caches.wait_until_ready().await;
    let lease = caches.namespace_leases.get(&ObjectRef::new(names::NAMESPACE_LEASE).within(namespace))?;
    holder(&lease, Timestamp::now())
}

/// Sets the time of a Lease that was just seen to the one from which it may count as abandoned. A released Lease does
/// not say since when it is free, and its operator may only be restarting.
pub(super) fn date(lease: &mut Lease, now: Timestamp) {
    let renewed = lease.spec.get_or_insert_default().renew_time.get_or_insert(MicroTime(now));
    renewed.0 = renewed.0.max(now - ABANDONED_AFTER + WATCHED_FOR);
}

fn holder(lease: &Lease, now: Timestamp) -> Option<OtherOperator> {
    let spec = lease.spec.as_ref()?;
    let left = ABANDONED_AFTER - now.duration_since(spec.renew_time.as_ref()?.0);
    let why = format!(
        "namespace {} has an operator of its own: its Lease {} is held by {}. This operator takes over when the Lease \
         is deleted, or has not been renewed for {} minutes",
        lease.namespace().unwrap_or_default(),
        names::NAMESPACE_LEASE,
        spec.holder_identity.as_deref().unwrap_or("nobody at the moment"),
        ABANDONED_AFTER.as_mins(),
    );
    left.is_positive().then(|| OtherOperator { why, abandoned_in: left.unsigned_abs() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::NOW;

    #[test]
    fn lease_protects_its_namespace_for_ten_minutes_after_a_renewal_or_release() {
        let renewed = json!({"holderIdentity": "team/own/pod", "renewTime": MicroTime(NOW)});
        let long_ago =
            json!({"holderIdentity": "team/own/pod", "renewTime": MicroTime(Timestamp::UNIX_EPOCH)});
        for (spec, seen_after) in [(renewed, 5), (long_ago, 9), (json!({}), 0), (json!(null), 0)] {
            let mut lease: Lease = serde_json::from_value(json!({"metadata": {}, "spec": spec})).unwrap();
            let after = |minutes| NOW + SignedDuration::from_mins(minutes);
            date(&mut lease, after(seen_after));
            assert_eq!(holder(&lease, after(9)).unwrap().abandoned_in, Duration::from_secs(60), "{spec}");
            assert!(holder(&lease, after(10)).is_none(), "{spec}");
        }
    }
}
