//! How many clients each node may keep, if some have clearly more than their share. Load balancers choose a
//! node only once for each connection, and those of a chat last for hours.

use std::time::Duration;

use crate::Refusals;

/// Time between two rounds in which nodes send clients to others. A round takes up to four seconds, and the
/// next one has to see all of its effect in the nodes' status.
pub const MOVE_INTERVAL: Duration = Duration::from_secs(6);

/// A smaller difference than this is not worth a reconnect.
const MIN_DIFFERENCE: u32 = 8;

/// Time in seconds in which a node sends its surplus away, unless the rate of the room is lower.
const MOVE_WITHIN: u32 = 4;
/// A few clients per second are always fine.
const MIN_RATE: u32 = 50;

/// Clients per second that a node with this surplus sends away, in a room that allows `most`.
pub fn move_rate(surplus: u32, most: u32) -> u32 {
    (surplus / MOVE_WITHIN).max(MIN_RATE).min(most)
}

/// Compares the clients of the nodes. Returns how many each may keep; `None` if no node has clearly more than
/// its share.
///
/// The load balancer sends a client that leaves to any node, also to the one that it left. To fill one new
/// node among a hundred, nearly all clients of the room would have to connect again, and the others would
/// gain one percent. So only the load of the fullest nodes counts, and no more clients leave than it takes to
/// bring that near the average.
///
/// A node that refuses clients while others have places is relieved of a smaller surplus too. That waits while
/// the room `has_new_node`: those who were refused may be on their way to it.
pub fn clients_to_keep(clients: &[u32], refusals: Refusals, has_new_node: bool) -> Option<u32> {
    let nodes = u64::try_from(clients.len()).ok().filter(|nodes| *nodes > 1)?;
    let total: u64 = clients.iter().copied().map(u64::from).sum();
    let share = u32::try_from(total.div_ceil(nodes)).ok()?;
    let fullest = clients.iter().copied().max()?;
    let limit = u64::from(share) + u64::from(share) / 10;
    let has_to_move = match refusals {
        Refusals::Nobody => fullest > share.saturating_add(tolerated(share)),
        Refusals::SomeNodes => u64::from(fullest) > limit && !has_new_node,
        // A client that moves would lose its place to one that waits.
        Refusals::Room => false,
    };
    if !has_to_move {
        return None;
    }
    // Clients of the fullest node, once the load balancer has spread those that leave.
    let after = |keep: u32| {
        let leaving: u64 = clients.iter().map(|clients| u64::from(clients.saturating_sub(keep))).sum();
        u64::from(keep) + leaving.div_ceil(nodes)
    };
    let (mut fits, mut exceeds) = (0, fullest);
    while exceeds - fits > 1 {
        let middle = fits + (exceeds - fits) / 2;
        if after(middle) <= limit { fits = middle } else { exceeds = middle }
    }
    Some(fits)
}

/// So many clients more than its share a node may have: a fifth, what chance explains when a load balancer
/// draws a node for each connection, and always a few.
fn tolerated(share: u32) -> u32 {
    (share / 5).max(2 * share.isqrt()).max(MIN_DIFFERENCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keep_in_calm(clients: &[u32]) -> Option<u32> {
        clients_to_keep(clients, Refusals::Nobody, false)
    }

    #[test]
    fn a_full_node_is_relieved_while_others_have_places() {
        let clients = [40, 40, 40, 15, 15];
        assert_eq!(keep_in_calm(&clients), None);
        let keep = clients_to_keep(&clients, Refusals::SomeNodes, false).unwrap();
        assert!(after_one_round(&clients, keep).iter().all(|clients| *clients <= 33), "{keep}");
        assert_eq!(clients_to_keep(&clients, Refusals::SomeNodes, true), None);
        assert_eq!(clients_to_keep(&[400, 400, 0], Refusals::Room, false), None);
    }

    /// The clients of each node after the load balancer has spread those that leave evenly.
    fn after_one_round(clients: &[u32], keep: u32) -> Vec<u32> {
        let kept = clients.iter().map(|clients| *clients.min(&keep));
        let leaving = clients.iter().sum::<u32>() - kept.clone().sum::<u32>();
        kept.map(|kept| kept + leaving / clients.len() as u32).collect()
    }

    #[test]
    fn one_round_relieves_the_fullest_nodes() {
        for (uneven, keep, after) in [
            (&[40, 40, 0, 0][..], 4, &[22, 22, 18, 18][..]),
            (&[60, 60, 40, 0], 16, &[44, 44, 44, 28]),
            (&[1_300, 1_000, 700], 1_000, &[1_100, 1_100, 800]),
            (&[500, 500, 500, 500, 0], 200, &[440, 440, 440, 440, 240]),
        ] {
            assert_eq!(keep_in_calm(uneven), Some(keep), "{uneven:?}");
            assert_eq!(after_one_round(uneven, keep), after);
            assert_eq!(keep_in_calm(after), None);
        }
    }

    #[test]
    fn a_new_node_in_a_large_room_moves_nobody() {
        let mut clients = vec![5_000; 20];
        clients.push(0);
        assert_eq!(keep_in_calm(&clients), None);
        // But a node that has far too many is relieved by its surplus alone.
        clients[0] = 9_000;
        let keep = keep_in_calm(&clients).unwrap();
        assert!((5_000..5_500).contains(&keep), "{keep}");
    }

    #[test]
    fn differences_that_chance_explains_are_left_alone() {
        for even in [&[16, 0][..], &[40, 30, 20], &[1_150, 850], &[11_500, 8_500], &[7], &[]] {
            assert_eq!(keep_in_calm(even), None, "{even:?}");
        }
    }
}
