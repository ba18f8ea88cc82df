/* Who lists the store when, and where requests go meanwhile: "Change notification" and
 * "Preventing forwarding loops" in lib/protocols.md. For one shard and three members, of
 * which that with the lowest number is first in the shard's preference list.
 *
 * Members join, leave and crash at any moment. A bystander's turn never comes, so only notifications and
 * watching keep the group going, and its list can be as old as the run. Notifications are not lost. Leases
 * are left to leases.pml: here only the session of a member that has crashed is revoked.
 *
 * Checked: the shard never has two holders, and a request never goes in a circle. When all has come
 * to rest, the session of every member that has crashed is gone, and the first member that remains
 * holds the shard.
 *
 * Each of these mutations must break that:
 *   NO_WATCHER_NOTIFY    A newcomer doesn't notify the session that is to watch it.
 *   NO_TARGET_NOTIFY     A member that changes the ring doesn't notify a target that hasn't requested the shard.
 *   NO_REQUESTER_NOTIFY  A member that requests the shard doesn't notify the other requesters.
 *   NO_LAST_LIST         A member doesn't list after it has withdrawn its request.
 *   OLD_LIST             A member acquires the shard by a list that is older than its request.
 *   PAST_US              A bystander forwards to members that come after it in the preference list. */

#define MEMBERS 3
#define NOBODY MEMBERS
#define BIT(member) (1 << (member))
#define HAS(set, member) (((set) >> (member)) & 1)
#define FIRST(set) (HAS(set, 0) -> 0 : (HAS(set, 1) -> 1 : (HAS(set, 2) -> 2 : NOBODY)))

/* The order of the sessions' keys is independent of the preference list. */
#define AFTER(member) (((member) + step) % MEMBERS)
#define BEFORE(member) (((member) + MEMBERS - step) % MEMBERS)
#define WATCHED_BY(member) (HAS(listed[member], AFTER(member)) -> AFTER(member) : \
                           (HAS(listed[member], BEFORE(member)) -> BEFORE(member) : member))
#define WATCHER_OF(member) (HAS(listed[member], BEFORE(member)) -> BEFORE(member) : \
                           (HAS(listed[member], AFTER(member)) -> AFTER(member) : member))
#define TARGET(member) FIRST(listed_offers[member])
#define HAVE_LISTED(member) (HAS(listed[0], member) | HAS(listed[1], member) << 1 | \
                             HAS(listed[2], member) << 2)
#define NOTIFY(set) notified = notified | ((set) & running & ~BIT(me))
#define IS_OUTDATED(member) (listed[member] != sessions || listed_offers[member] != offers || \
                             listed_requesters[member] != requesters)
#define IS_OVERDUE(member) HAS(sessions & ~running, member)

/* All of these are sets of members. */
byte sessions, offers, requesters; /* The store. */
byte listed[MEMBERS], listed_offers[MEMBERS], listed_requesters[MEMBERS];
byte running, holding, notified, must_notify;

byte step;
byte exits_left; /* So many members will still leave or crash. */

inline list() {
  if
  :: !HAS(sessions, WATCHED_BY(me)) -> must_notify = must_notify | BIT(me)
  :: else
  fi;
  listed[me] = sessions; listed_offers[me] = offers; listed_requesters[me] = requesters;
  notified = notified & ~BIT(me);
#ifndef OLD_LIST
  if
  :: TARGET(me) == me && requesters == BIT(me) -> holding = holding | BIT(me)
  :: else
  fi;
#endif
#ifndef NO_TARGET_NOTIFY
  if
  :: HAS(must_notify, me) -> NOTIFY(BIT(TARGET(me)) & ~requesters)
  :: else
  fi;
#endif
  must_notify = must_notify & ~BIT(me)
}

inline list_and_notify_soon() {
  notified = notified | BIT(me); must_notify = must_notify | BIT(me)
}

inline erase(member) {
  sessions = sessions & ~BIT(member); offers = offers & ~BIT(member); requesters = requesters & ~BIT(member)
}

inline end() {
  running = running & ~BIT(me); holding = holding & ~BIT(me); notified = notified & ~BIT(me);
  must_notify = must_notify & ~BIT(me); is_leaving = 0;
  listed[me] = 0; listed_offers[me] = 0; listed_requesters[me] = 0
}

proctype member(byte me) {
  bit is_leaving;
  byte victim;
  atomic { running = running | BIT(me); sessions = sessions | BIT(me) }
  atomic { list() } /* The last one of its grace period. */
  atomic {
    offers = offers | BIT(me); list_and_notify_soon();
#ifndef NO_WATCHER_NOTIFY
    NOTIFY(BIT(WATCHER_OF(me)))
#endif
  }
end_at_rest:
  do
  :: atomic { HAS(notified, me) -> list() }

  /* A member that isn't a bystander lists in every third of a lease. */
  :: atomic {
       IS_OUTDATED(me) && HAS(holding, me) != (TARGET(me) == me) -> list()
     }

  /* A peek shows that the watched session is gone, or has another offer. */
  :: atomic {
       !HAS(notified, me) && (!HAS(sessions, WATCHED_BY(me)) ||
                            HAS(offers ^ listed_offers[me], WATCHED_BY(me))) ->
       list_and_notify_soon()
     }

  /* We revoke the watched session. */
  :: atomic {
       IS_OVERDUE(WATCHED_BY(me)) ->
       victim = WATCHED_BY(me); erase(victim); victim = 0; list_and_notify_soon()
     }

  :: atomic { /* We request the shard. */
       TARGET(me) == me && HAS(offers, me) && !HAS(requesters, me) ->
       requesters = requesters | BIT(me); notified = notified | BIT(me);
#ifdef OLD_LIST
       if :: listed_requesters[me] == 0 -> holding = holding | BIT(me) :: else fi;
#endif
#ifndef NO_REQUESTER_NOTIFY
       NOTIFY(listed_requesters[me])
#endif
     }

  /* We release it when its target has requested it. A leaver doesn't wait long for that. */
  :: atomic {
       HAS(holding, me) && (is_leaving || TARGET(me) != me && HAS(listed_requesters[me], TARGET(me))) ->
       holding = holding & ~BIT(me)
     }
  :: atomic {
       HAS(requesters, me) && !HAS(holding, me) && TARGET(me) != me && !is_leaving ->
       requesters = requesters & ~BIT(me); NOTIFY(BIT(TARGET(me)));
#ifndef NO_LAST_LIST
       notified = notified | BIT(me)
#endif
     }

  /* We assume that a session survives the notifications that are on their way when it begins. */
  :: atomic {
       !is_leaving && exits_left > 0 && (notified & ~BIT(me) & ~HAVE_LISTED(me)) == 0 ->
       exits_left--;
       if
       :: is_leaving = 1; offers = offers & ~BIT(me); list_and_notify_soon()
       :: end(); break /* A crash. */
       fi
     }
  :: atomic {
       is_leaving && !HAS(holding, me) ->
       if
       :: HAS(requesters, me) || TARGET(me) == me -> NOTIFY(BIT(FIRST(listed_offers[me] & ~BIT(me))))
       :: else
       fi;
       erase(me); end(); break
     }
  od
}

/* Follows a client's request from the member `at` until one serves it, or lets it wait for a list or a move.
 * At each member, gossip may or may not have reported a leave yet. If two changes of one shard overlap,
 * a member whose list is due immediately can close a circle until that has arrived, which we accept. */
inline follow_request() {
  do
  :: at == NOBODY || !HAS(running, at) || HAS(holding | requesters | notified, at) -> break
  :: else ->
     hops++; assert(hops <= MEMBERS);
     if :: serving = running :: serving = running & offers fi;
     other_requesters = listed_requesters[at] & ~BIT(TARGET(at)) & ~BIT(at);
#ifdef PAST_US
     ahead = listed_offers[at] & serving & ~BIT(at);
#else
     ahead = listed_offers[at] & serving & (BIT(at) - 1);
#endif
     if
     :: other_requesters == 0 && (TARGET(at) == at || !HAS(listed_requesters[at], TARGET(at))) -> at = NOBODY
     :: other_requesters == 0 && TARGET(at) != at && HAS(listed_requesters[at] & serving, TARGET(at)) -> at = TARGET(at)
     :: else ->
        if
        :: !HAS(listed_offers[at], at) -> at = NOBODY
        :: else -> at = ((ahead & other_requesters) != 0 -> FIRST(ahead & other_requesters) : FIRST(ahead))
        fi
     fi
  od;
  at = 0; hops = 0; serving = 0; other_requesters = 0; ahead = 0
}

/* This process checks once, at any moment. */
active proctype observer() {
  byte at, hops, serving, other_requesters, ahead;
  atomic {
    assert((holding & (holding - 1)) == 0);
    select(at : 0 .. 2); follow_request()
  }
}

init {
  atomic {
    select(step : 1 .. 2); select(exits_left : 0 .. 2);
    run member(0); run member(1); run member(2)
  }
  timeout -> assert(sessions == running && holding == BIT(FIRST(running)))
}
