//! Which optional features the room offers. This depends on its feature level and its settings.

use chat_features::Feature;
use chat_state::ids::ShardId;
use contract::push::Push;

use crate::room::RoomView;

impl RoomView {
    /// Returns whether direct messages to offline accounts are stored for later delivery.
    pub(crate) fn stores_offline_messages(&self) -> bool {
        self.config.offline_messages && self.replicas.directory().level().supports(Feature::OfflineMessages)
    }

    /// Returns whether clients may register an account before they complete connection registration.
    ///
    /// This is disabled if the server requires an account, because any client could then create one to get
    /// in.
    pub(crate) fn offers_early_registration(&self) -> bool {
        self.replicas.directory().level().supports(Feature::EarlyRegistration)
            && !self.access().account_required
    }

    /// Returns whether accounts are available. They are available only once every node of the room supports
    /// them.
    pub(crate) fn offers_accounts(&self) -> bool {
        self.replicas.directory().level().supports(Feature::Accounts)
    }

    /// Returns whether `shard` stores messages and permissions per account. This depends on the shard's
    /// feature level.
    pub(crate) fn shard_tracks_accounts(&self, shard: ShardId) -> bool {
        self.replicas.shard(shard).level().supports(Feature::AccountOwnership)
    }

    /// Returns whether every node supports device tokens, which keep a client signed in.
    pub(crate) fn supports_device_tokens(&self) -> bool {
        self.replicas.directory().level().supports(Feature::DeviceTokens)
    }

    /// Returns whether all nodes support storing the claims of a user's latest identity provider token in the
    /// log. Such a record is called an attestation.
    pub(crate) fn supports_attestations(&self) -> bool {
        self.replicas.directory().level().supports(Feature::SignInRules)
    }

    /// Returns the settings for Web Push, or `None` if it is off or the feature level is too low.
    pub(crate) fn push_config(&self) -> Option<&Push> {
        self.config.push.as_ref().filter(|_| self.replicas.directory().level().supports(Feature::Push))
    }
}
