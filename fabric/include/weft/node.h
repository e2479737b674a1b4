/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node: this process in the fabric. It has a name that peers send to, a runner thread for everything slow, and
 * workers, on which every data-path call happens. There are three ways to have a worker:
 *
 *   own workers   worker_count threads, pinned by the core plan; handlers run on them (the default, with one)
 *   own loop      worker_count 0: one worker that the application polls from a loop of its own
 *   attached      weft_attach: one more worker for a thread that exists already; peers reach it as "node/worker"
 *
 * A worker's memory is on the NUMA node of its thread: by the core plan, or, in the last two ways, where the thread that
 * opens or attaches may run on one node only.
 *
 * The library has no global instance: a process may open several nodes. It starts no thread but the runner, the
 * own workers and, for each 127 peers on the machine, one that sleeps until one of them dies; and, for moments, up to 16 in
 * the process that close what peers have sent, or may have sent, where that may wait. A node that shares a network has the
 * same once more for it. They take no signals. The library
 * installs no signal handler (weft_node_run excepted, while it runs), never exits and prints nothing.
 *
 * After fork() a node and all that was opened on it stay the parent's, which notices nothing. In the child each call
 * that returns a code and is not on the path of a message says -WEFT_EFORK; close, stop, describe and the like do
 * nothing (closing only forgets); calls for single messages, loans and turns of workers must not be made: the memory
 * that they need is not there, and the child dies of it. The child may open nodes of its own. It holds none of the
 * parent's names, ports, links or locks.
 */
#ifndef WEFT_NODE_H
#define WEFT_NODE_H

#include <weft/errors.h>
#include <weft/segment.h>
#include <weft/switch.h>
#include <weft/worker.h>

WEFT_BEGIN_DECLS

struct weft_node;

#define WEFT_NAME_MAX 64
#define WEFT_NODE_ID_BITS 40
#define WEFT_KEY_BYTES 32
#define WEFT_CREDENTIALS_MAX_BYTES 32768

enum weft_node_role {
	WEFT_NODE_LEAF = 1,   /* an application */
	WEFT_NODE_MEMBER = 2, /* stands for the machine: owns its network cards */
};

/* Capabilities that become an error when they cannot be had, instead of an entry in the degraded list. */
enum weft_require {
	WEFT_REQUIRE_HUGE_PAGES = 1 << 0,
	WEFT_REQUIRE_PINNING = 1 << 1, /* a core of its own for each worker */
	WEFT_REQUIRE_SLEEP = 1 << 2,   /* membarrier and wake-ups by all drivers */
	WEFT_REQUIRE_INVARIANT_CLOCK = 1 << 3,
	WEFT_REQUIRE_ZERO_COPY = 1 << 4, /* the driver can lend; WEFT_ZERO_COPY refuses copies for each message */
	/* No falling back to another network: of a peer's addresses only those are used whose driver is that of the first,
	 * and none is left out because its network is not here (no module, no device, no right). */
	WEFT_REQUIRE_NETWORKS = 1 << 5,
};

struct weft_node_opts {
	size_t size;
	/* [A-Za-z0-9._-], at most 64. Default PROGRAM-PID, with a random suffix if that is taken on this machine. Copied */
	const char *name;
	unsigned int role; /* weft_node_role bits; default both, a process on its own. Peers are told (weft_peer); on
				   * one machine nodes reach each other whatever they are */
	unsigned int worker_count; /* own workers; 0: the application polls weft_node_worker(node, 0). Default 1 */
	/* "2-3,8" or "package:1.core:0-3"; default: the core plan within the inherited mask */
	const char *cores;
	enum weft_idle idle;     /* of the workers; default adaptive */
	const char *runtime_dir; /* directory for the rendezvous socket, an absolute path; default $WEFT_RUNTIME_DIR,
				  * else (also if "") an abstract socket, which leaves nothing behind and reaches as
				  * far as the network namespace */
	enum weft_pages pages;
	size_t memory_max_bytes; /* shareable memory altogether; default 1 GiB, 8 MiB to 64 GiB. A peer may hold a quarter of
				   * it on loan, or one message of any size; what comes over a network is put together in
				   * it, and refused if it is longer than three quarters */
	uint64_t link_idle_ns; /* a link without traffic for this long, and without anything pending on it, is closed;
				   * the next send opens it again. 0: never. Default 5 minutes */
	/* open links of one worker, default 256; beyond it the least used idle one is closed. Another machine has no more than are left to others */
	unsigned int links_max;
	unsigned int channels_max; /* open channels of the node; default 1024 */
	/* Users, besides our own, whose nodes may connect and be connected to. Default (NULL): $WEFT_ALLOWED_UIDS, such as
	 * "998,1000", else none. Copied */
	const uint32_t *allowed_uids;
	unsigned int allowed_uid_count;
	unsigned int require; /* weft_require bits: -WEFT_EDEGRADED instead of degrading; $WEFT_REQUIRE adds to them */
	bool hardening;       /* PR_SET_DUMPABLE 0: same-uid processes cannot reach in by ptrace or /proc */
	void *user;
	const char *driver; /* "shm", one in a module (weft/driver.h), or "fault+NAME", which is driver NAME on a bad
			     * day; default $WEFT_DRIVER, else "shm". Borrowed until weft_node_open returns */
	const char *
		faults; /* for "fault+NAME": what goes wrong, such as "seed=7,again=0.05,cut=1000" (docs/guide/fault.md);
				   * default $WEFT_FAULT, else nothing. Borrowed until weft_node_open returns */
	const char *listen; /* networks besides this machine on which peers reach the node: "NET:ADDRESS,..." such as
			     * "udp:10.0.0.1:7000" or "udp:node1:7000"; default $WEFT_LISTEN, else "auto": none until
			     * weft_node_join_network. "" or "none": none, whatever that says. Borrowed until weft_node_open returns */
	const char *peers;  /* where peers are that are not on this machine: "NAME=NET:ADDRESS+NET:ADDRESS,...", up to 4
			     * addresses each, in the order in which they are tried; default $WEFT_PEERS, else none.
			     * "" or "none": none, whatever that says. Borrowed until weft_node_open returns */
	/* How traffic on networks is protected (docs/operate/security.md): "key" (a shared key), "tls" (certificates) or "none". The first
	 * two may be followed by ",allow-plaintext" (peers without keys are served too, for a migration) and by
	 * ",allow-unencrypted-verbs" (verbs authenticates peers but encrypts nothing). Default $WEFT_SECURITY, else the mode whose
	 * key or directory is set; without any, addresses beyond this machine give -WEFT_EACCES. Borrowed until weft_node_open
	 * returns */
	const char *security;
	const char *share; /* "NET:ADDRESS": a network that the processes of this machine may use, this one included, as
			    * "member:" in their listen and "member:ADDRESS" in their peers. Its name among several of
			    * a machine is $WEFT_MEMBER, default "member". Its packets are moved by a worker for them
			    * alone, with a runner and memory (memory_max_bytes once more) of its own; in a node whose
			    * role is WEFT_NODE_MEMBER alone, by its first worker. Default $WEFT_SHARE, else none.
			    * Borrowed until weft_node_open returns */
	/* How senders share networks of datagrams: "cubic" (RFC 9438), or "none" where nobody else is on a network that loses
	 * nothing. Default $WEFT_CONGESTION, else "cubic". Borrowed until weft_node_open returns */
	const char *congestion;
	/* Connections (verbs) of one worker on one device, default 256. Further peers are reached by their next address, and move up
	 * when they are in use and there is room. Where the node also has a network of datagrams, so many are added to links_max */
	unsigned int connections_max;
	/* "job": whoever can connect over verbs may read all the node's shareable memory, which saves a memory window for each loan
	 * and allows devices without. "none": only what it is lent. Default $WEFT_TRUST, else "none". Borrowed until weft_node_open
	 * returns */
	const char *trust;
	unsigned int waive; /* weft_require bits whose lack is listed, but not warned of; require wins. Default none */
	/* A peer that has addresses is looked for at those only, and not first by its name on this machine, where another node
	 * may have that name. Default false */
	bool peers_elsewhere;
	/* How long a peer over udp, dpdk, ud or member may stay silent before it counts as dead. Raise it on the nodes that talk
	 * to a process that stops in a debugger. A running process answers even while its worker is not polled. At least 100 ms,
	 * or WEFT_NEVER. Default (0): $WEFT_PEER_TIMEOUT, else 3 s */
	uint64_t peer_timeout_ns;
	/* How long a handshake waits for the peer, for each of its addresses. At least 100 ms, or WEFT_NEVER. Default (0):
	 * $WEFT_CONNECT_TIMEOUT, else 2 s (verbs: 4 s, and 8 s on a software device) */
	uint64_t connect_timeout_ns;
	/* How long weft_node_close and weft_detach wait at most for accepted messages to reach their peers. 1: not at all. WEFT_NEVER:
	 * as long as the peers live. Default (0): $WEFT_LINGER, else 30 s */
	uint64_t linger_ns;
	/* The credentials for "security", all borrowed until weft_node_open returns. Files are read again when they change. */
	const char *key_file; /* default $WEFT_KEY_FILE */
	const uint8_t *key;   /* WEFT_KEY_BYTES random bytes, in place of key_file: an application key named "job" */
	const char *tls_dir;  /* with ca.crt, tls.crt, tls.key and optionally ca.crl; default $WEFT_TLS_DIR */
	/* The node needs a cluster member's credentials, and on networks it talks only to peers that have such. On this
	 * machine, its senders reach users other than root and its own only with peer_id and without addresses. Default false */
	bool members_only;
	size_t initial_memory_bytes; /* as in weft_attach_opts, for the runner and the planned workers */
	/* Gives up on a peer over udp, dpdk, ud or member whose process runs, but whose worker has been silent for this long and
	 * for the peer timeout. At least 100 ms, or WEFT_NEVER. Default (0): $WEFT_STALL_TIMEOUT, else never */
	uint64_t stall_timeout_ns;
	/* For a node that gets heartbeats even when nobody uses it. With WEFT_IDLE_ADAPTIVE or WEFT_IDLE_YIELD, its workers sleep at
	 * once until work keeps coming, and run no membarrier. Default false */
	bool expects_heartbeats;
	/* In a node whose role is WEFT_NODE_MEMBER alone: how many of its first workers serve the shared network, each with a queue
	 * of its own. More than one needs udp or dpdk. Default (0): 1 */
	uint64_t share_queues;
	/* With a udp address in share: "FIRST-LAST", the UDP ports at which the workers of other processes get sockets of their own,
	 * to reach peers directly. Default $WEFT_DIRECT_PORTS, else "none". Borrowed until weft_node_open returns */
	const char *direct_ports;
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_node_opts_init(struct weft_node_opts *opts, size_t size);

/*
 * Opens a node; opts may be NULL for the defaults. Gives. -WEFT_EADDRINUSE when the name is taken on this machine,
 * -WEFT_EINVAL (the last error names the field), -WEFT_ENODEV (no such driver), -WEFT_EDEGRADED, -WEFT_ENOMEM,
 * -WEFT_EMFILE, -WEFT_EACCES. Thread: any.
 */
WEFT_API int weft_node_open(const struct weft_node_opts *opts, struct weft_node **out);
/*
 * Leaves in good order. First it waits, for at most linger_ns, until accepted messages and replies have reached their peers or
 * those are known to be gone; what is left is logged as a warning (weft_flush returns it to the program). Meanwhile handlers
 * still get messages, new requests are dropped, and sends fail with -WEFT_ECLOSED. Then pending operations end with
 * -WEFT_ECLOSED, peers are told, memory goes. Closes what is still open on it: channels, senders and loans are gone.
 * Callbacks come before it returns, on the calling thread. Threads with attached workers must have
 * ended their use of them. Sets *node to NULL. Not inside a callback. Thread: the opener; with worker_count 0 the thread
 * that polls.
 */
WEFT_API void weft_node_close(struct weft_node **node);

/*
 * Runs until weft_node_stop, SIGINT or SIGTERM (which end all that run; their dispositions are put back when the last
 * one returns): polls the application's worker, or waits for the own ones. Returns 0, so that main can return it;
 * -WEFT_ENOSPC when 16 nodes of the process run already, -WEFT_EINVAL for a simulated one (weft/simulation.h).
 * Thread: the opener, or the polling thread.
 */
WEFT_API int weft_node_run(struct weft_node *node);
/* Makes weft_node_run return. Async-signal-safe. Thread: any. */
WEFT_API void weft_node_stop(struct weft_node *node);

/* The index-th worker, or NULL. Borrowed until close. Thread: any. */
WEFT_API struct weft_worker *weft_node_worker(struct weft_node *node, unsigned int index);
/*
 * A worker for the calling thread, which then polls it (weft_worker_turn and relatives). Peers reach it as
 * "NODE/NAME". Gives; end it with weft_detach. -WEFT_EADDRINUSE, -WEFT_ENOMEM, -WEFT_EINVAL. Thread: any.
 */
WEFT_API int weft_attach(struct weft_node *node, const char *name, struct weft_worker **out);

/* What an attached worker may have different from its node. */
struct weft_attach_opts {
	size_t size;
	enum weft_idle idle;
	uint64_t link_idle_ns; /* as in weft_node_opts */
	/* Shareable memory that it has from the start; more is mapped when needed. 1 MiB to 1 GiB. Default (0): 1 MiB, and 6 MiB
	 * in a node with a network */
	size_t initial_memory_bytes;
	/* A worker of another node of this process, on whose thread weft_attach_with and weft_detach are called. Its turns then include
	 * those of the new worker, which nobody else polls. Until the new worker is detached, weft_node_close refuses both nodes and
	 * weft_detach refuses the outer worker: they set the last error and leave their argument unchanged. If the outer worker serves
	 * a queue of a network that both nodes share, the new one sends and receives on that queue without a copy. Default NULL */
	struct weft_worker *within;
	/* Which of a peer's addresses its links prefer, from 0 on, so that workers can use different networks. The others follow in
	 * rotation. Ignored for a peer with fewer addresses. Default 0 */
	size_t first_address;
};

/* Fills in the defaults, which are those of weft_node_opts_init. Thread: any. */
WEFT_API void weft_attach_opts_init(struct weft_attach_opts *opts, size_t size);
/* As weft_attach, with these options in place of the node's. Borrows opts. Gives. Thread: any. */
WEFT_API int weft_attach_with(struct weft_node *node, const char *name, const struct weft_attach_opts *opts,
			      struct weft_worker **out);
/* Ends an attached worker and what is open on it, after lingering as weft_node_close does; sets *worker to NULL. Callbacks come
 * before it returns, on the calling thread. Not inside a callback. Thread: its thread. */
WEFT_API void weft_detach(struct weft_node *node, struct weft_worker **worker);

/* Borrowed until close. Thread: any. */
WEFT_API const char *weft_node_name(const struct weft_node *node);
WEFT_API void *weft_node_user(const struct weft_node *node);
/* 64 random bits drawn at open: a peer that comes back with others is a new peer. Thread: any. */
WEFT_API uint64_t weft_node_incarnation(const struct weft_node *node);
/* Tells the node from others with its name: WEFT_NODE_ID_BITS bits of the incarnation, never 0. See peer_id in weft/send.h.
 * Thread: any. */
WEFT_API uint64_t weft_node_id(const struct weft_node *node);

/*
 * The index-th address on a network at which peers reach the node, as "NET:ADDRESS" with what the system chose where
 * "listen" left it open; copies at most size_bytes with the end. -WEFT_ENOENT past the last, -WEFT_ERANGE for too little
 * room. Thread: any.
 */
WEFT_API int weft_node_address(const struct weft_node *node, unsigned int index, char *text, size_t size_bytes);

/*
 * Says where the node `name` is, in place of what was known: "NET:ADDRESS+NET:ADDRESS" as in "peers"; NULL or "" forgets it.
 * Links that stand go on as they are; a sender that waits for the peer takes it at its next try, within 100 ms of the last.
 * No network is opened for it: addresses that the node cannot get to are left out. But udp, dpdk and member send the same
 * packets, so that the one which the node has stands in for the others. A host name is looked up later, when a link needs it,
 * and a failure is logged. Copies. After an error all is as before:
 * -WEFT_ENODEV (no address is left), -WEFT_EACCES (see "security"), -WEFT_EINVAL, -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_node_set_peer(struct weft_node *node, const char *name, const char *addresses);
/* Changes peer_timeout_ns, also for existing links. -WEFT_EINVAL: below 100 ms. Thread: any, but not while
 * weft_node_join_network runs. */
WEFT_API int weft_node_set_peer_timeout(struct weft_node *node, uint64_t timeout_ns);

/*
 * Makes a running node listen on the network that this machine shares as `name`, or as $WEFT_MEMBER if that is set; NULL says
 * that none is shared. It needs no "security" option: the process that shares the network has made that choice. Registrations
 * and routes (weft/registry.h) call this themselves. It never waits: call it again while it returns -WEFT_EAGAIN. After any
 * other error the next call starts over. Copies. -WEFT_EPERM ("listen" is not "auto"), -WEFT_ENODEV, -WEFT_EDEGRADED (the node
 * requires zero-copy), -WEFT_EINVAL, -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_node_join_network(struct weft_node *node, const char *name);

/* ---- security: see docs/operate/security.md ---- */

/*
 * Checks the security options and reads the credentials, without opening a node. The errors of weft_node_open, and for a
 * certificate that peers would refuse -WEFT_EEXPIRED (its dates) or -WEFT_EACCES. Borrows. Thread: any.
 */
WEFT_API int weft_security_check(const struct weft_node_opts *opts);
/*
 * Writes application credentials that are derived from the node's, for weft_node_import_credentials in another process. They
 * are secret. WEFT_CREDENTIALS_MAX_BYTES is enough except with a large CA bundle or CRL: then it returns -WEFT_ERANGE, and sets
 * len_bytes to what is needed. The bytes stay the same until the node's files change. -WEFT_ENOENT (the node has none), -WEFT_EPERM
 * (it is not members_only). Thread: any.
 */
WEFT_API int weft_node_export_credentials(struct weft_node *node, void *buffer, size_t size_bytes, size_t *len_bytes);
/*
 * Gives a node without security settings these credentials and their mode. Call it before weft_node_join_network, and again
 * whenever they change. Copies. -WEFT_EEXIST (the node has settings of its own, or is on a network without keys already),
 * -WEFT_EINVAL, -WEFT_ENODEV (no module). They must come from the process that shares the node's network, or from one that trusts
 * it: that process can then alter what the node receives. Thread: any.
 */
WEFT_API int weft_node_import_credentials(struct weft_node *node, const void *credentials, size_t len_bytes);
/* Voids imported credentials until the next import: their links end within seconds, and no new ones open. Thread: any. */
WEFT_API void weft_node_withdraw_credentials(struct weft_node *node);

/*
 * Gives the certificate revocation lists (CRLs) in force as PEM text, which may be empty; free it. *version is 0, or what the last
 * call has set: then -WEFT_EAGAIN says that nothing has changed. -WEFT_ENOENT (the node has no certificate), -WEFT_ENOMEM.
 * Thread: any.
 */
WEFT_API int weft_node_export_crls(struct weft_node *node, uint64_t *version, char **out);
/*
 * Applies those CRLs in the PEM text that a CA of the node has signed, and that are newer than its own, until the node is closed.
 * Ignores the others. Borrows. -WEFT_EINVAL, -WEFT_ENOENT (the node has no certificate), -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_node_import_crls(struct weft_node *node, const char *text);
/* Whether its own CRLs list the node's certificate, or a peer has refused it as revoked in the last 30 s. Thread: any. */
WEFT_API bool weft_node_is_revoked(struct weft_node *node);

/* The switch of the network that the node shares, for its figures (weft/switch.h); NULL: it shares none. Borrowed until close.
 * Thread: any. */
WEFT_API struct weft_switch *weft_node_switch(struct weft_node *node);

/* What could not be had and why, as the index-th sentence; NULL past the end. Borrowed until close. Thread: any. */
WEFT_API const char *weft_node_degraded(const struct weft_node *node, unsigned int index);
/* The weft_require bit that makes that sentence an error; 0 where none does, and past the end. Thread: any. */
WEFT_API unsigned int weft_node_degraded_require(const struct weft_node *node, unsigned int index);
/* "huge-pages", "pinning", "sleep", "invariant-clock", "zero-copy", "networks"; "?" for what is not one bit. Thread: any. */
WEFT_API const char *weft_require_name(enum weft_require bit);

/* Copies and hand-overs, summed over workers: the proof of what was not copied. */
struct weft_node_stats {
	uint64_t sent_messages, sent_bytes, received_messages, received_bytes;
	uint64_t copied_messages, copied_bytes;   /* payload copies made by weft */
	uint64_t lent_messages, lent_bytes;       /* handed over without a copy */
	uint64_t inlined_messages, inlined_bytes; /* carried in the ring */
	uint64_t again;                           /* sends refused for back-pressure */
	/* messages taken and not sent: best effort without room, latest replaced */
	uint64_t dropped;
	uint64_t violations; /* what peers did wrong */
	uint64_t peers_lost;
	uint64_t loans_out; /* lent by us, now */
	/* buffers in use, now: filled, lent, kept as copies of what was lent, or waiting to be sent */
	uint64_t buffers_out;
	uint64_t memory_bytes;     /* of segments */
	uint32_t links, hot_links; /* that stand; those with traffic of late, looked at each turn */
};
/* Thread: any; counters may be some turns old. */
WEFT_API void weft_node_describe(struct weft_node *node, struct weft_node_stats *out);

WEFT_END_DECLS

#endif
