/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes. A node represents a process in the fabric. It has a name that peers send to, a runner thread for slow work,
 * and workers, which make all data-path calls. There are three ways to have a worker:
 *
 *   own workers   worker_count threads, pinned by the core plan; handlers run on them (the default, with one)
 *   own loop      worker_count 0: one worker that the application polls from a loop of its own
 *   attached      weft_attach: one more worker for a thread that exists already; peers reach it as "node/worker"
 *
 * A worker's memory is on the NUMA node of its thread: the core plan chooses that node. In the last two cases, this
 * holds if the thread that opens or attaches is confined to one NUMA node.
 *
 * The library has no global instance: a process may open several nodes. A node starts the runner, its own workers, and
 * for each 127 peers on the host one thread that sleeps until one of them dies. The process may also briefly run up to
 * 16 threads that close descriptors which peers have sent, or may have sent, because closing those can block. A node
 * that shares a network starts the same threads again for that network. None of these threads handles signals. The
 * library installs no signal handler (except while weft_node_run runs), never exits and prints nothing.
 *
 * After fork(), a node and everything opened on it still belong to the parent, which is unaffected. In the child, each
 * call outside the data path that returns a code returns -WEFT_EFORK. Calls that close, stop or describe do nothing,
 * except that closing forgets the handle. The child must not send, receive, use loans or poll workers: their memory is
 * not mapped in the child, which would crash. The child may open nodes of its own. It holds none of the parent's names,
 * ports, links or locks.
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
	WEFT_NODE_MEMBER = 2, /* represents the host, and owns its NICs */
};

/* Capabilities whose absence can be made an error, instead of an entry in the list of weft_node_degraded. */
enum weft_require {
	WEFT_REQUIRE_HUGE_PAGES = 1 << 0,
	WEFT_REQUIRE_PINNING = 1 << 1, /* a dedicated core for each worker */
	WEFT_REQUIRE_SLEEP = 1 << 2,   /* membarrier and wake-ups by all drivers */
	WEFT_REQUIRE_INVARIANT_CLOCK = 1 << 3,
	/* the driver can lend buffers; WEFT_ZERO_COPY refuses a copy for a single message */
	WEFT_REQUIRE_ZERO_COPY = 1 << 4,
	/* Never fall back to another network. Only those addresses of a peer are used that have the same driver as
	 * its first, and no address is skipped because its network is unavailable (no module, device or permission). */
	WEFT_REQUIRE_NETWORKS = 1 << 5,
};

/* Trade-offs for the ranks of a parallel job, each of which may talk to all others. Over verbs, they leave handshakes
 * as they are, and a worker checks one idle connection every 250 ms. */
enum weft_node_flag {
	/* Each worker pings one idle peer every 2 s, and takes hosts and their peers in turn. So idle traffic does not grow
	 * with the peers, but one that dies while idle is noticed later. Two such nodes with one worker each also make only
	 * one TLS handshake when they connect to each other at the same time */
	WEFT_NODE_MANY_PEERS = 1 << 0,
	/* With a shared key, two such nodes skip the Diffie-Hellman exchange (psk_ke in RFC 8446). That gives up forward
	 * secrecy: whoever gets the key can read captured traffic. ",forward-secrecy" in "security" overrides the flag */
	WEFT_NODE_PSK_ONLY = 1 << 1,
};

struct weft_node_opts {
	size_t size;
	/* [A-Za-z0-9._-], at most 64. Default PROGRAM-PID, with a random suffix if that is taken on this host.
	 * Copied */
	const char *name;
	/* weft_node_role bits. Default: both, for a standalone process. Peers see the role in struct weft_peer.
	 * Nodes on one host reach each other whatever their roles */
	unsigned int role;
	/* The number of own workers. With 0, the application polls weft_node_worker(node, 0). Default 1 */
	unsigned int worker_count;
	/* "2-3,8" or "package:1.core:0-3"; default: the core plan within the inherited mask */
	const char *cores;
	enum weft_idle idle; /* the workers' idle strategy; default adaptive */
	/* The absolute path of the directory for the rendezvous socket. Default $WEFT_RUNTIME_DIR. If that is unset,
	 * or the path is "", the socket is abstract: it leaves no file behind, and is reachable within the network
	 * namespace */
	const char *runtime_dir;
	enum weft_pages pages;
	/* The limit on all shareable memory: 8 MiB to 64 GiB, default 1 GiB. A peer may hold a quarter of it on
	 * loan, or one message of any size. Messages from a network are reassembled in this memory, and are refused
	 * if they are longer than three quarters of it */
	size_t memory_max_bytes;
	/* A link is closed after this long without traffic or pending operations, and the next send reopens it. 0
	 * means never. Default 5 minutes */
	uint64_t link_idle_ns;
	/* The limit on one worker's open links. Beyond it, the least used idle link is closed. One remote host gets no
	 * more links than remain for the others. Default 4096, which $WEFT_LINKS_MAX replaces */
	unsigned int links_max;
	unsigned int channels_max; /* open channels of the node; default 1024 */
	/* Users, besides our own, whose nodes may connect and be connected to. Default (NULL): $WEFT_ALLOWED_UIDS, such as
	 * "998,1000", else the default that weft(1) gives for that variable. Copied */
	const uint32_t *allowed_uids;
	unsigned int allowed_uid_count;
	/* weft_require bits: fail with -WEFT_EDEGRADED instead of falling back. $WEFT_REQUIRE adds to them */
	unsigned int require;
	/* sets PR_SET_DUMPABLE to 0, so that the user's other processes cannot use ptrace or /proc on this one */
	bool hardening;
	void *user;
	/* "shm", a driver in a module (weft/driver.h), or "fault+NAME", which injects faults into driver NAME.
	 * Default $WEFT_DRIVER, else "shm". Borrowed until weft_node_open returns */
	const char *driver;
	/* The faults that "fault+NAME" injects, such as "seed=7,again=0.05,cut=1000" (docs/guide/fault.md);
	 * default $WEFT_FAULT, else nothing. Borrowed until weft_node_open returns */
	const char *faults;
	/* The network addresses at which peers on other hosts reach the node: "NET:ADDRESS,..." such as
	 * "udp:10.0.0.1:7000" or "udp:node1:7000"; default $WEFT_LISTEN, else "auto": none until
	 * weft_node_join_network. "" or "none" means none, whatever the variable says. Borrowed until weft_node_open
	 * returns */
	const char *listen;
	/* The addresses of peers on other hosts: "NAME=NET:ADDRESS+NET:ADDRESS,...", up to 4 addresses each, in the
	 * order in which they are tried; default $WEFT_PEERS, else none. "" or "none" means none, whatever the
	 * variable says. Borrowed until weft_node_open returns */
	const char *peers;
	/* How traffic on networks is protected (docs/operate/security.md): "key" (a shared key), "tls"
	 * (certificates) or "none". The first two may be followed by ",cipher=NAME" (auto, the default, takes the
	 * fastest 256-bit cipher; fastest also allows 128 bits; or one cipher), by ",allow-plaintext" (peers without keys are
	 * served too, for a migration) and by ",allow-unencrypted-verbs" (verbs authenticates peers but encrypts
	 * nothing). Default $WEFT_SECURITY, else the mode whose key or directory is set; without any, addresses
	 * beyond this host give -WEFT_EACCES. Borrowed until weft_node_open returns */
	const char *security;
	/* "NET:ADDRESS": a network that the node shares with all processes on this host, including its own. They use
	 * it as "member:" in listen and as "member:ADDRESS" in peers. $WEFT_MEMBER, by default "member", names it
	 * among the host's shared networks. A dedicated worker forwards its packets, and has its own runner and
	 * another memory_max_bytes of memory. In a node whose only role is WEFT_NODE_MEMBER, the first worker
	 * forwards them. Default $WEFT_SHARE, else none. Borrowed until weft_node_open returns */
	const char *share;
	/* Congestion control on datagram networks: "cubic" (RFC 9438), or "none" for a dedicated, lossless network.
	 * Default $WEFT_CONGESTION, else "cubic". Borrowed until weft_node_open returns */
	const char *congestion;
	/* The limit on one worker's verbs connections on one device; default 256. Further peers are reached at their
	 * next address, and move to verbs when they are in use and a connection is free. If the node also has a
	 * datagram network, this number is added to links_max */
	unsigned int connections_max;
	/* With "job", any peer that can connect over verbs may read all the node's shareable memory. That saves a
	 * memory window for each loan, and allows devices without memory windows. With "none", a peer can read only
	 * what is lent to it. Default $WEFT_TRUST, else "none". Borrowed until weft_node_open returns */
	const char *trust;
	/* weft_require bits whose absence is listed without a warning. require takes precedence. Default none */
	unsigned int waive;
	/* Look for a peer that has addresses only at those, and not first on this host, where another node may have
	 * the same name. Default false */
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
	/* The node needs a cluster member's credentials, and on networks it talks only to peers that have such. On
	 * this host, its senders reach users other than root and its own only with peer_id and without addresses.
	 * Default false */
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
	/* The CPUs of the runner, which does handshakes and other slow work, such as "0-1,8". Default $WEFT_RUNNER_CORES, else
	 * those of the core plan or the opening thread. If that leaves only the core of a polling worker, the runner uses the
	 * host's other CPUs. Borrowed until weft_node_open returns */
	const char *runner_cores;
	/* How many workers share the work of one large message over udp, dpdk, ud or member: 1 to 8. Two nodes use the smaller
	 * number. Those that the node lacks start on the CPUs of the opening thread, and run no callbacks. Default (0):
	 * $WEFT_STRIPE_WORKERS, else worker_count, up to 8 */
	uint32_t stripe_workers;
	/* Over how many of a peer's first addresses those workers are spread: 1 to 4. The networks should be equally fast.
	 * Default (0): $WEFT_STRIPE_ADDRESSES, else 1 */
	uint32_t stripe_addresses;
	uint64_t flags; /* weft_node_flag bits. Default none */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_node_opts_init(struct weft_node_opts *opts, size_t size);

/*
 * Opens a node; opts may be NULL for the defaults. The caller owns the result. Errors: -WEFT_EADDRINUSE when the name
 * is taken on this host, -WEFT_EINVAL (weft_last_error names the field), -WEFT_ENODEV (no such driver),
 * -WEFT_EDEGRADED, -WEFT_ENOMEM, -WEFT_EMFILE, -WEFT_EACCES. Thread: any.
 */
WEFT_API int weft_node_open(const struct weft_node_opts *opts, struct weft_node **out);
/*
 * Closes the node gracefully. It first waits, for at most linger_ns, until accepted messages and replies have reached
 * their peers, or the peers are known to be gone. Anything left is logged as a warning; weft_flush reports it to the
 * program instead. Meanwhile, handlers still get messages, new requests are dropped, and sends fail with -WEFT_ECLOSED.
 * Then pending operations end with -WEFT_ECLOSED, peers are notified, and memory is freed. The node's remaining
 * channels, senders and loans are closed too. Callbacks run on the calling thread before the call returns. Other
 * threads must have stopped using their attached workers. Sets *node to NULL. Do not call it inside a callback.
 * Thread: the one that opened the node; with worker_count 0, the one that polls.
 */
WEFT_API void weft_node_close(struct weft_node **node);

/*
 * Polls the application's worker, or waits for the node's own workers, until weft_node_stop, SIGINT or SIGTERM. A
 * signal stops all running nodes, and the signals' dispositions are restored when the last call returns. Returns 0, so
 * that main can return the result. Errors: -WEFT_ENOSPC if the process is running 16 nodes already, -WEFT_EINVAL for a
 * simulated node (weft/simulation.h). Thread: the one that opened the node, or the one that polls.
 */
WEFT_API int weft_node_run(struct weft_node *node);
/* Makes weft_node_run return. Async-signal-safe. Thread: any. */
WEFT_API void weft_node_stop(struct weft_node *node);

/* Returns the worker with this index, or NULL. The result is borrowed until close. Thread: any. */
WEFT_API struct weft_worker *weft_node_worker(struct weft_node *node, unsigned int index);
/*
 * Creates a worker for the calling thread, which then polls it with weft_worker_turn or a related function. Peers reach
 * it as "NODE/NAME". The caller owns the worker, and ends it with weft_detach. Errors: -WEFT_EADDRINUSE, -WEFT_ENOMEM,
 * -WEFT_EINVAL. Thread: any.
 */
WEFT_API int weft_attach(struct weft_node *node, const char *name, struct weft_worker **out);

/* The options in which an attached worker may differ from its node. */
struct weft_attach_opts {
	size_t size;
	enum weft_idle idle;
	uint64_t link_idle_ns; /* as in weft_node_opts */
	/* Shareable memory that the worker starts with; more is mapped when needed. 1 MiB to 1 GiB. Default (0): 1
	 * MiB, and 6 MiB in a node with a network */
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

/* Sets opts to the defaults, which are those of weft_node_opts_init. Thread: any. */
WEFT_API void weft_attach_opts_init(struct weft_attach_opts *opts, size_t size);
/* Like weft_attach, but with these options in place of the node's. Borrows opts. The caller owns the result.
 * Thread: any. */
WEFT_API int weft_attach_with(struct weft_node *node, const char *name, const struct weft_attach_opts *opts,
			      struct weft_worker **out);
/* Ends an attached worker and everything open on it, after lingering as weft_node_close does; sets *worker to NULL.
 * Callbacks run on the calling thread before the call returns. Do not call it inside a callback. Thread: owner. */
WEFT_API void weft_detach(struct weft_node *node, struct weft_worker **worker);

/* Return the node's name and user pointer. The result is borrowed until close. Thread: any. */
WEFT_API const char *weft_node_name(const struct weft_node *node);
WEFT_API void *weft_node_user(const struct weft_node *node);
/* Returns the 64 random bits drawn when the node was opened. A peer that returns with different bits is a new peer.
 * Thread: any. */
WEFT_API uint64_t weft_node_incarnation(const struct weft_node *node);
/* Returns an id that distinguishes the node from others of the same name: WEFT_NODE_ID_BITS bits of the incarnation,
 * never 0. See peer_id in weft/send.h. Thread: any. */
WEFT_API uint64_t weft_node_id(const struct weft_node *node);

/*
 * Writes the node's network address with this index to text, as "NET:ADDRESS". Parts that "listen" left open show what
 * the system chose. Copies at most size_bytes, including the terminating zero. Errors: -WEFT_ENOENT past the last
 * address, -WEFT_ERANGE if text is too small. Thread: any.
 */
WEFT_API int weft_node_address(const struct weft_node *node, unsigned int index, char *text, size_t size_bytes);

/*
 * Replaces the addresses of the node `name`. The syntax is "NET:ADDRESS+NET:ADDRESS", as in "peers"; NULL or "" removes
 * them. Open links are not affected. A sender that is waiting for the peer uses the new addresses at its next attempt,
 * within 100 ms of the last. The call opens no network, and skips addresses that the node cannot reach. However, udp,
 * dpdk and member send the same packets, so whichever of them the node has can replace the others. A host name is
 * resolved later, when a link needs it, and a failure is logged. Copies its arguments. An error changes nothing.
 * Errors: -WEFT_ENODEV (no usable address remains), -WEFT_EACCES (see "security"), -WEFT_EINVAL, -WEFT_ENOMEM.
 * Thread: any.
 */
WEFT_API int weft_node_set_peer(struct weft_node *node, const char *name, const char *addresses);
/* Changes peer_timeout_ns, also for existing links. Errors: -WEFT_EINVAL: below 100 ms. Thread: any, but not while
 * weft_node_join_network runs. */
WEFT_API int weft_node_set_peer_timeout(struct weft_node *node, uint64_t timeout_ns);

/*
 * Makes a running node listen on the network that this host shares as `name`, or as $WEFT_MEMBER if that is set; NULL
 * says that none is shared. It needs no "security" option: the process that shares the network has made that choice.
 * Registrations and routes (weft/registry.h) call this themselves. It never waits: call it again while it returns
 * -WEFT_EAGAIN. After any other error the next call starts over. Copies its arguments. Errors: -WEFT_EPERM ("listen" is
 * not "auto"), -WEFT_ENODEV, -WEFT_EDEGRADED (the node requires zero-copy), -WEFT_EINVAL, -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_node_join_network(struct weft_node *node, const char *name);

/* ---- security: see docs/operate/security.md ---- */

/*
 * Checks the security options and reads the credentials, without opening a node. Errors: those of weft_node_open, and
 * for a certificate that peers would refuse -WEFT_EEXPIRED (its dates) or -WEFT_EACCES. Borrows its arguments.
 * Thread: any.
 */
WEFT_API int weft_security_check(const struct weft_node_opts *opts);
/*
 * Writes application credentials that are derived from the node's, for weft_node_import_credentials in another process.
 * They are secret. WEFT_CREDENTIALS_MAX_BYTES is enough except with a large CA bundle or CRL: then it returns
 * -WEFT_ERANGE, and sets len_bytes to what is needed. The bytes stay the same until the node's files change.
 * Errors: -WEFT_ENOENT (the node has none), -WEFT_EPERM (it is not members_only). Thread: any.
 */
WEFT_API int weft_node_export_credentials(struct weft_node *node, void *buffer, size_t size_bytes, size_t *len_bytes);
/*
 * Gives a node without security settings these credentials and their mode. Call it before weft_node_join_network, and
 * again whenever they change. Copies its arguments. Errors: -WEFT_EEXIST (the node has settings of its own, or is on a
 * network without keys already), -WEFT_EINVAL, -WEFT_ENODEV (no module). They must come from the process that shares
 * the node's network, or from one that trusts it: that process can then alter what the node receives. Thread: any.
 */
WEFT_API int weft_node_import_credentials(struct weft_node *node, const void *credentials, size_t len_bytes);
/* Voids imported credentials until the next import: their links end within seconds, and no new ones open. Thread: any. */
WEFT_API void weft_node_withdraw_credentials(struct weft_node *node);

/*
 * Gives the certificate revocation lists (CRLs) in force as PEM text, which may be empty; free it. *version is 0, or
 * what the last call has set: then -WEFT_EAGAIN says that nothing has changed. Errors: -WEFT_ENOENT (the node has no
 * certificate), -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_node_export_crls(struct weft_node *node, uint64_t *version, char **out);
/*
 * Applies those CRLs in the PEM text that a CA of the node has signed, and that are newer than its own, until the node
 * is closed. Ignores the others. Borrows its arguments. Errors: -WEFT_EINVAL, -WEFT_ENOENT (the node has no
 * certificate), -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_node_import_crls(struct weft_node *node, const char *text);
/* Returns whether its own CRLs list the node's certificate, or a peer has refused it as revoked in the last 30 s.
 * Thread: any. */
WEFT_API bool weft_node_is_revoked(struct weft_node *node);

/* Returns the switch of the network that the node shares, for its statistics (weft/switch.h), or NULL if it shares
 * none. The result is borrowed until close. Thread: any. */
WEFT_API struct weft_switch *weft_node_switch(struct weft_node *node);

/* Returns the message with this index among those that say which capabilities are missing and why, or NULL past the
 * last. The result is borrowed until close. Thread: any. */
WEFT_API const char *weft_node_degraded(const struct weft_node *node, unsigned int index);
/* Returns the weft_require bit that makes that missing capability an error. Returns 0 if there is no such bit, and
 * past the last message. Thread: any. */
WEFT_API unsigned int weft_node_degraded_require(const struct weft_node *node, unsigned int index);
/* Returns "huge-pages", "pinning", "sleep", "invariant-clock", "zero-copy", or "networks"; "?" if the argument is
 * not a single bit. Thread: any. */
WEFT_API const char *weft_require_name(enum weft_require bit);

/* A node's counters, summed over its workers. They show which messages were copied and which were lent. */
struct weft_node_stats {
	uint64_t sent_messages, sent_bytes, received_messages, received_bytes;
	uint64_t copied_messages, copied_bytes;   /* payload copies made by weft */
	uint64_t lent_messages, lent_bytes;       /* handed over without a copy */
	uint64_t inlined_messages, inlined_bytes; /* carried in the ring */
	uint64_t again;                           /* sends refused for back-pressure */
	/* messages accepted but not sent: best-effort ones without space, and replaced WEFT_LATEST ones */
	uint64_t dropped;
	uint64_t violations; /* protocol violations by peers */
	uint64_t peers_lost;
	uint64_t loans_out; /* loans that peers hold now */
	/* buffers in use now: being filled, lent, kept as copies of lent messages, or waiting to be sent */
	uint64_t buffers_out;
	uint64_t memory_bytes;     /* the size of all segments */
	uint32_t links, hot_links; /* open links, and those with recent traffic, which are polled in each turn */
};
/* Reads the node's counters, which may be a few turns old. Thread: any. */
WEFT_API void weft_node_describe(struct weft_node *node, struct weft_node_stats *out);

WEFT_END_DECLS

#endif
