//! The identity of a data directory: a small text file that names the room and the member.

use std::{fmt, io};

use chat_entry::ids::{Lineage, MemberId};

use crate::{disk::Disk, wal::REMEDY};

const FILE: &str = "identity";
const TEMPORARY: &str = "identity.tmp";
const FIRST_LINE: &str = "chat-node data directory, format 1";

/// Longest room name.
pub const MAX_ROOM_BYTES: usize = 253;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub member: MemberId,
    /// The room that this node serves; a single line.
    pub room: String,
    /// Number of channel shards; the directory (shard 0) is not counted.
    pub shards: u16,
    /// Lineage of the log when the data directory was created.
    pub lineage: Lineage,
    /// The Raft cluster that this member belongs to; `None` where the log is local to this node.
    pub cluster: Option<ClusterId>,
    /// The cluster that this member starts alone at its next start, from the data it holds; `None`
    /// unless an unsafe recovery was requested.
    pub successor: Option<ClusterId>,
}

/// Identifies the Raft cluster of a room. The upper half is 0 for a bootstrapped cluster. For one
/// that replaced another by unsafe recovery it is the lineage under which the room's logs
/// continued. The lower half tells clusters apart that were created independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClusterId(pub u64);

impl ClusterId {
    /// The ID of a newly bootstrapped cluster.
    pub fn first(random: u64) -> Self {
        Self(random & u64::from(u32::MAX))
    }

    /// The ID of the cluster that replaces this one when a member recovers alone. Its lineage is
    /// the current time, as for a store, but always greater than the previous one.
    pub fn after_unsafe_recovery(self, member: MemberId, now_ms: u64) -> Self {
        let lineage = self.lineage().next(now_ms);
        Self(u64::from(lineage.0) << 32 | member.0 & u64::from(u32::MAX))
    }

    /// The lineage of the room's logs when the cluster was created.
    pub fn lineage(self) -> Lineage {
        Lineage(u32::try_from(self.0 >> 32).expect("half of the bits are left"))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("cannot {action} {location}/{FILE}: {source}")]
    Io { action: &'static str, location: String, source: io::Error },
    #[error("{location}/{FILE} is damaged. {}", REMEDY)]
    Damaged { location: String },
    #[error(
        "{location}/{FILE} has an unknown format: start the version of chat-node that wrote it, or a newer one"
    )]
    Version { location: String },
    #[error(
        "{location} belongs to the room {found:?}, but this node is configured for {wanted:?}: keep the name \
         {found:?}, or start with an empty data directory. To continue under another name, restore a backup of the room"
    )]
    OtherRoom { location: String, found: String, wanted: String },
    #[error(
        "{location} has {found} shards, but {wanted} are configured. The number of shards is fixed: configure \
         {found}, or start with an empty data directory"
    )]
    OtherShards { location: String, found: u16, wanted: u16 },
    #[error("{location} belongs to a Raft cluster: configure log.raft, or another data directory")]
    OfCluster { location: String },
    #[error("a room name must have 1 to {MAX_ROOM_BYTES} bytes and no line break")]
    RoomName,
    #[error("a room must have at least one shard")]
    NoShards,
}

impl Identity {
    /// Reads the identity of a data directory; `None` when it has none yet.
    pub fn read(disk: &dyn Disk) -> Result<Option<Self>, IdentityError> {
        match disk.read(FILE) {
            Ok(bytes) => Self::decode(&bytes, &disk.location()).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(IdentityError::Io { action: "read", location: disk.location(), source }),
        }
    }

    /// Writes the identity of a new data directory, or replaces the present one.
    pub fn write(&self, disk: &dyn Disk) -> Result<(), IdentityError> {
        self.try_write(disk).map_err(|source| IdentityError::Io {
            action: "write",
            location: disk.location(),
            source,
        })
    }

    /// Removes the identity of a data directory durably, if it has one.
    pub fn remove(disk: &dyn Disk) -> io::Result<()> {
        match disk.remove(FILE) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => disk.sync_dir(),
        }
    }

    fn try_write(&self, disk: &dyn Disk) -> io::Result<()> {
        match disk.remove(TEMPORARY) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = disk.create(TEMPORARY)?;
        file.write_at(0, self.encode().as_bytes())?;
        file.sync_data()?;
        disk.rename(TEMPORARY, FILE)?;
        disk.sync_dir()
    }

    /// Rejects a room name or number of shards that is invalid.
    pub fn check(&self) -> Result<(), IdentityError> {
        if self.room.is_empty() || self.room.len() > MAX_ROOM_BYTES || self.room.contains(['\n', '\r']) {
            return Err(IdentityError::RoomName);
        }
        if self.shards == 0 {
            return Err(IdentityError::NoShards);
        }
        Ok(())
    }

    /// Checks that this data directory belongs to the configured room with the configured shards.
    /// Member and lineage are not compared: the data directory's own are authoritative.
    pub fn check_against(&self, wanted: &Self, disk: &dyn Disk) -> Result<(), IdentityError> {
        if self.room != wanted.room {
            let (found, wanted) = (self.room.clone(), wanted.room.clone());
            return Err(IdentityError::OtherRoom { location: disk.location(), found, wanted });
        }
        if self.shards != wanted.shards {
            let (found, wanted) = (self.shards, wanted.shards);
            return Err(IdentityError::OtherShards { location: disk.location(), found, wanted });
        }
        Ok(())
    }

    fn encode(&self) -> String {
        let mut body = format!(
            "{FIRST_LINE}\nmember {:016x}\nroom {}\nshards {}\nlineage {}\n",
            self.member.0, self.room, self.shards, self.lineage.0
        );
        if let Some(cluster) = self.cluster {
            body += &format!("cluster {cluster}\n");
        }
        if let Some(successor) = self.successor {
            body += &format!("successor {successor}\n");
        }
        let crc = crc32c::crc32c(body.as_bytes());
        format!("{body}check {crc:08x}\n")
    }

    fn decode(bytes: &[u8], location: &str) -> Result<Self, IdentityError> {
        let damaged = || IdentityError::Damaged { location: location.to_owned() };
        let text = std::str::from_utf8(bytes).map_err(|_| damaged())?;
        let mut lines = text.lines().peekable();
        match lines.next() {
            Some(FIRST_LINE) => {}
            Some(other) if other.starts_with("chat-node data directory, format ") => {
                return Err(IdentityError::Version { location: location.to_owned() });
            }
            _ => return Err(damaged()),
        }
        let mut optional = |name: &str| {
            let line = lines.next_if(|line| line.split_once(' ').is_some_and(|(found, _)| found == name))?;
            Some(&line[name.len() + 1..])
        };
        let mut value = |name: &str| optional(name).ok_or_else(damaged);
        let member = MemberId(u64::from_str_radix(value("member")?, 16).map_err(|_| damaged())?);
        let room = value("room")?.to_owned();
        let shards = value("shards")?.parse().map_err(|_| damaged())?;
        let lineage = Lineage(value("lineage")?.parse().map_err(|_| damaged())?);
        let cluster_id = |id: &str| u64::from_str_radix(id, 16).map(ClusterId).map_err(|_| damaged());
        let cluster = optional("cluster").map(cluster_id).transpose()?;
        let successor = optional("successor").map(cluster_id).transpose()?;
        let identity = Self { member, room, shards, lineage, cluster, successor };
        // The encoding is canonical: any difference from it, in the checksum too, means damage.
        if identity.encode().as_bytes() != bytes {
            return Err(damaged());
        }
        Ok(identity)
    }
}
