/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From settings to options. What is wrong is blamed on the setting, and so on its line.
 */
#include "setup.h"

#include "data_network.h"
#include "enrollment/setting.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/cpuset.h>
#include <weft/discovery.h>
#include <weft/overlay.h>
#include <weft/parse.h>
#include <weft_internal/ciphers.h>

/* ---- the items of lists ---- */

/* Host names are not looked up: the file may be for another machine, and a reload must not wait for a name server. */
struct own_address {
	char network[WEFT_NAME_MAX + 1];
	const struct weft_net_driver *net;
	struct weft_net_address parsed;
	bool is_name, has_datagrams;
};

static int read_address(const char *text, struct own_address *out)
{
	const char *colon = strchr(text, ':');
	int rc;

	if (!colon || *text < 'a' || text + strcspn(text, ".") < colon ||
	    (colon[1] && !colon[1 + strspn(colon + 1, "0123456789")])) {
		weft_set_error(WEFT_EINVAL, "\"%s\" is not of the form NET:ADDRESS, such as udp:10.0.0.1:7000", text);
		return -WEFT_EINVAL;
	}
	snprintf(out->network, sizeof out->network, "%.*s", (int)(colon - text), text);
	out->net = weft_net_addresses(out->network);
	if (!out->net)
		return -WEFT_EINVAL;
	rc = weft_address_read(out->net, colon + 1, &out->parsed);
	out->is_name = rc == WEFT_ADDRESS_IS_NAME;
	out->has_datagrams = strcmp(out->net->name, out->network) == 0;
	return rc < 0 ? rc : 0;
}

/* Of an address to listen on or to share. */
static int check_address(struct setup *setup, const char *text, struct own_address *own)
{
	bool is_loopback;

	if (read_address(text, own) < 0)
		return -WEFT_EINVAL;
	is_loopback = strchr(text, ':')[1] && own->net->is_loopback(&own->parsed);
	if (own->net->caps & WEFT_NET_OWNS && !own->is_name && is_loopback)
		return weft_set_error(WEFT_EINVAL, "%s: the NIC of %s needs an address of its own, not loopback", text,
				      own->network);
	for (unsigned int i = 0; i < setup->share_count; i++)
		if (text != setup->shares[i].address && strcmp(text, setup->shares[i].address) == 0 &&
		    strtoul(strrchr(text, ':') + 1, NULL, 10))
			return weft_set_error(WEFT_EINVAL, "%s is shared already: choose another port, or leave it out",
					      text);
	if (*setup->node.security || own->is_name || is_loopback)
		return 0;
	return weft_set_error(WEFT_EACCES,
			      "%s reaches beyond this machine: set key_file (see `weft pki key`) or tls_dir, or on a "
			      "trusted network set security to none",
			      text);
}

static int take_listen(struct setup *setup, const char *text)
{
	struct own_address own;

	if (check_address(setup, text, &own) < 0)
		return -WEFT_EINVAL;
	if (!own.has_datagrams ||
	    strstr(text, ":@")) /* verbs has an address for each NIC, and so have shared networks */
		return 0;
	for (unsigned int i = 0; i < setup->listened_count; i++)
		if (setup->listened[i] == own.net)
			return weft_set_error(WEFT_EINVAL,
					      "%s is named twice: a member has one address on each network",
					      own.network);
	if (setup->listened_count < LISTENED_MAX)
		setup->listened[setup->listened_count++] = own.net;
	return 0;
}

static int append_advertised(void *arg, char *text)
{
	struct setup *setup = arg;
	size_t len = strlen(setup->advertise);

	snprintf(setup->advertise + len, sizeof setup->advertise - len, "%s%s", len ? "+" : "", text);
	return 0;
}

/* It goes to other members, and into the log, in the one spelling that every version reads. */
static int take_advertised(struct setup *setup, const char *text)
{
	int rc = weft_parse_list(text, '+', append_advertised, setup);

	return rc < 0 ? rc : weft_address_check_peer(setup->advertise);
}

/* Of a valid address that is advertised for want of another. The system fills in a port, but no host. */
static int check_names_host(struct setup *setup, const char *text)
{
	const struct weft_net_driver *udp = weft_net_addresses("udp");
	const char *host = strchr(text, ':') + 1, *port = strrchr(host, ':');
	struct weft_net_address parsed;
	char with_port[ITEM_BYTES + 2];

	if (!port || setup->settings->of[SETTING_ADVERTISE].text)
		return 0;
	snprintf(with_port, sizeof with_port, "%.*s:1", (int)(port - host), host);
	if (udp->address_read(with_port, &parsed) < 0 || weft_net_is_host(udp, &parsed))
		return 0;
	return weft_set_error(WEFT_EINVAL, "other members could not send to %s: name a host in it, or set advertise",
			      text);
}

static int take_share(struct setup *setup, const char *text)
{
	struct share *share = &setup->shares[setup->share_count];
	const char *unnamed = secure_getenv("WEFT_MEMBER");
	size_t end = strcspn(text, "=:"), len = end;
	const char *address = text[end] == '=' ? text + end + 1 : text;
	struct own_address own;

	if (setup->share_count++ == SHARES_MAX)
		return weft_set_error(WEFT_EINVAL, "at most %d networks are shared", SHARES_MAX);
	while (len && isspace((unsigned char)text[len - 1]))
		len--;
	if (address == text)
		snprintf(share->name, sizeof share->name, "%s", unnamed && *unnamed ? unnamed : WEFT_SWITCH_NAME);
	else if (len && len <= WEFT_NAME_MAX)
		memcpy(share->name, text, len);
	else
		return weft_set_error(WEFT_EINVAL, "the name of a network has 1 to %d letters", WEFT_NAME_MAX);
	if (share != setup->shares && address == text)
		return weft_set_error(WEFT_EINVAL, "each network but the first needs a name: write NAME=%s", text);
	snprintf(share->address, sizeof share->address, "%s", address + strspn(address, " \t"));
	for (const struct share *other = setup->shares; other < share; other++)
		if (strcmp(other->name, share->name) == 0)
			return weft_set_error(WEFT_EINVAL, "two networks are called \"%s\"", share->name);
	if (check_address(setup, share->address, &own) < 0)
		return -WEFT_EINVAL;
	if (!own.has_datagrams || own.net->caps & WEFT_NET_SINGLE)
		return weft_set_error(WEFT_EINVAL, "%s cannot be shared: udp, dpdk and ud can", own.network);
	share->net = own.net;
	return 0;
}

static int check_data_workers(const struct setup *setup)
{
	uint64_t count = setup->settings->of[SETTING_DATA_WORKERS].number;
	int rc = 0;

	if (count * setup->share_count > DATA_WORKERS_MAX)
		rc = weft_set_error(WEFT_EINVAL, "all shared networks together have at most %d", DATA_WORKERS_MAX);
	for (unsigned int i = 0; count > 1 && i < setup->share_count; i++)
		if (!(setup->shares[i].net->caps & WEFT_NET_QUEUES))
			rc = weft_set_error(WEFT_EINVAL, "a shared %s network has only one queue",
					    setup->shares[i].net->name);
	return rc < 0 ? settings_blame(setup->settings, SETTING_DATA_WORKERS, rc) : 0;
}

static int take_device(struct setup *setup, const char *text)
{
	if (setup->device_count == setup->share_count)
		return weft_set_error(WEFT_EINVAL, "there are more of them than shared networks");
	strcpy(setup->devices[setup->device_count++], text);
	return 0;
}

static int take_uid(struct setup *setup, const char *text)
{
	uint64_t uid;

	if (weft_parse_number(text, 0, UINT32_MAX - 1, &uid) < 0)
		return weft_set_error(WEFT_EINVAL, "\"%s\" is not the number of a user: `id -u NAME` prints it", text);
	if (setup->node.allowed_uid_count == UIDS_MAX)
		return weft_set_error(WEFT_EINVAL, "there are at most %d", UIDS_MAX);
	setup->uids[setup->node.allowed_uid_count++] = (uint32_t)uid;
	return 0;
}

static int take_requirement(struct setup *setup, const char *text)
{
	for (unsigned int bit = 1; bit <= WEFT_REQUIRE_NETWORKS; bit <<= 1)
		if (strcmp(text, weft_require_name(bit)) == 0) {
			setup->node.require |= bit;
			return 0;
		}
	return weft_set_error(WEFT_EINVAL, "\"%s\" cannot be required: `weftd --help` lists the choices", text);
}

struct list_reader {
	struct setup *setup;
	int (*take)(struct setup *setup, const char *item);
};

static int take_item(void *arg, char *item)
{
	const struct list_reader *reader = arg;

	if (strlen(item) >= ITEM_BYTES)
		return weft_set_error(WEFT_EINVAL, "\"%.40s...\" is too long", item);
	return reader->take(reader->setup, item);
}

static int take_list(struct setup *setup, enum setting_id id, int (*take)(struct setup *setup, const char *item))
{
	const char *text = setup->settings->of[id].text;
	int rc;

	if (!text || (id != SETTING_ADVERTISE && strcmp(text, "none") == 0))
		return 0;
	rc = weft_parse_list(text, ',', take_item, &(struct list_reader){setup, take});
	return rc < 0 ? settings_blame(setup->settings, id, rc) : 0;
}

/* ---- options ---- */

/* For NULL a node would ask the environment, which has had its say. */
static const char *or_empty(const char *text)
{
	return text ? text : "";
}

/* What places such as "core:2" mean, and which CPUs there are, only the machine that runs it can say. */
static int check_cores(const struct settings *settings, enum setting_id id)
{
	const char *text = settings->of[id].text;
	struct weft_cpuset cpus;

	if (!text || strchr(text, ':') || weft_cpuset_parse(text, &cpus) == 0)
		return 0;
	return settings_blame(settings, id, -WEFT_EINVAL);
}

/* Taken as it is, it would be another directory for each place that weftd is started from. */
static int check_directory(const struct settings *settings, enum setting_id id)
{
	char first = *or_empty(settings->of[id].text);
	int rc = 0;

	if (first == '~')
		rc = weft_set_error(WEFT_EINVAL, "~ is not expanded here: write the full path");
	else if (id == SETTING_RUNTIME_DIR && first && first != '/')
		rc = weft_set_error(WEFT_EINVAL,
				    "it must be an absolute path, so that all processes mean the same one");
	return rc < 0 ? settings_blame(settings, id, rc) : 0;
}

static int take_security_word(struct setup *setup, const char *text)
{
	bool is_mode = strcmp(text, "none") == 0 || strcmp(text, "key") == 0 || strcmp(text, "tls") == 0;
	bool is_modifier = strcmp(text, "allow-plaintext") == 0 || strcmp(text, "allow-unencrypted-verbs") == 0;
	bool is_cipher = strncmp(text, "cipher=", strlen("cipher=")) == 0;
	size_t len = strlen(setup->security);

	if (is_cipher && (weft__cipher_policy_parse(strchr(text, '=') + 1) < 0 || strstr(setup->security, "cipher=")))
		return weft_set_error(WEFT_EINVAL, "\"%.40s\": choose one cipher of " WEFT__CIPHER_POLICIES, text);
	if (len ? !(is_modifier || is_cipher) || strcmp(setup->security, "none") == 0 || strstr(setup->security, text)
		: !is_mode)
		return weft_set_error(
			WEFT_EINVAL,
			"\"%.40s\" is not one of none|key|tls, or after the last two cipher=NAME, allow-plaintext or "
			"allow-unencrypted-verbs",
			text);
	snprintf(setup->security + len, sizeof setup->security - len, "%s%s", len ? "," : "", text);
	return 0;
}

/* Credentials that the mode would ignore are an error too: traffic must not be unprotected by accident. */
static int check_mode_has(const struct setup *setup, const char *mode, enum setting_id id)
{
	bool is_needed = strncmp(setup->security, mode, strlen(mode)) == 0;

	if (is_needed == (setup->settings->of[id].text != NULL))
		return check_directory(setup->settings, id);
	if (is_needed)
		weft_set_error(WEFT_EINVAL, "%s needs %s", mode, setting_table[id].key);
	else
		weft_set_error(WEFT_EINVAL, "it needs security %s, not %s: leave one out", mode, setup->security);
	return settings_blame(setup->settings, is_needed ? SETTING_SECURITY : id, -WEFT_EINVAL);
}

/* The files are not read here: the settings may be for another machine. */
static int fill_security(struct setup *setup)
{
	const struct setting *of = setup->settings->of;
	const char *key_file = of[SETTING_KEY_FILE].text, *tls_dir = of[SETTING_TLS_DIR].text;

	if (take_list(setup, SETTING_SECURITY, take_security_word) < 0)
		return -WEFT_EINVAL;
	if (!*setup->security) /* take_list skips a lone "none" */
		strcpy(setup->security, of[SETTING_SECURITY].text ? "none" : key_file ? "key" : tls_dir ? "tls" : "");
	setup->node.security = setup->security;
	setup->node.key_file = or_empty(key_file);
	setup->node.tls_dir = or_empty(tls_dir);
	setup->node.members_only = key_file || tls_dir;
	return check_mode_has(setup, "key", SETTING_KEY_FILE) ?: check_mode_has(setup, "tls", SETTING_TLS_DIR);
}

int setup_check_credentials(const struct setup *setup, bool is_dry_run)
{
	int rc = weft_security_check(&setup->node);

	/* At boot the clock may not be set yet, or a renewal may be on its way. The node logs a warning. */
	if (rc == -WEFT_EEXPIRED && !is_dry_run)
		return 0;
	return rc < 0 ? settings_blame(setup->settings, *setup->security == 'k' ? SETTING_KEY_FILE : SETTING_TLS_DIR,
				       rc)
		      : 0;
}

/*
 * The first shared network, and others that other hosts can send to. Advertised addresses would not say which is which, and without
 * keys a further network may not be trusted with the cluster.
 */
static const char *listen_on_shares(struct setup *setup)
{
	unsigned int count = 1;
	char *at = stpcpy(setup->shared_listen, "member:");

	for (const struct share *share = setup->shares + 1; share < setup->shares + setup->share_count; share++) {
		struct own_address own, first;

		if (count == WEFT_PEER_ADDRESSES_MAX || *setup->advertise || !setup->node.members_only ||
		    check_names_host(setup, share->address) < 0 || read_address(share->address, &own) < 0 ||
		    read_address(setup->shares[0].address, &first) < 0 ||
		    own.net->is_loopback(&own.parsed) != first.net->is_loopback(&first.parsed))
			continue;
		at = stpcpy(stpcpy(at, ",member:@"), share->name);
		count++;
	}
	return setup->shared_listen;
}

static int fill_node(struct setup *setup)
{
	const struct setting *of = setup->settings->of;
	struct weft_node_opts *node = &setup->node;

	weft_node_opts_init(node, sizeof *node);
	node->name = of[SETTING_NAME].text;
	node->expects_heartbeats = true;
	node->idle = (enum weft_idle)of[SETTING_CONTROL_IDLE].number;
	node->memory_max_bytes = of[SETTING_MEMORY].number;
	node->initial_memory_bytes = 1 << 20; /* most members never need more */
	node->runtime_dir = or_empty(of[SETTING_RUNTIME_DIR].text);
	node->listen = or_empty(of[SETTING_LISTEN].text);
	node->peers = node->share = "none";
	node->allowed_uids = setup->uids;
	if (fill_security(setup) < 0 || setup_fill_direct_ports(setup) < 0 ||
	    take_list(setup, SETTING_SHARE, take_share) < 0 || check_data_workers(setup) < 0 ||
	    take_list(setup, SETTING_DEVICES, take_device) < 0 || take_list(setup, SETTING_LISTEN, take_listen) < 0 ||
	    take_list(setup, SETTING_LISTEN, check_names_host) < 0 ||
	    take_list(setup, SETTING_ADVERTISE, take_advertised) < 0 ||
	    check_cores(setup->settings, SETTING_CONTROL_CORES) < 0 ||
	    check_cores(setup->settings, SETTING_WORKER_CORES) < 0 ||
	    check_directory(setup->settings, SETTING_DATA_DIR) < 0 ||
	    check_directory(setup->settings, SETTING_EVENT_DIR) < 0 ||
	    check_directory(setup->settings, SETTING_CACHE_DIR) < 0 ||
	    check_directory(setup->settings, SETTING_RUNTIME_DIR) < 0 ||
	    take_list(setup, SETTING_ALLOWED_UIDS, take_uid) < 0 ||
	    take_list(setup, SETTING_REQUIRE, take_requirement) < 0)
		return -WEFT_EINVAL;
	if (setup->share_count && node->require & WEFT_REQUIRE_ZERO_COPY) {
		weft_set_error(WEFT_EINVAL,
			       "zero-copy is not possible with share, which copies each packet: leave one out");
		return settings_blame(setup->settings, SETTING_REQUIRE, -WEFT_EINVAL);
	}
	if (setup->share_count && !*node->listen) {
		if (check_names_host(setup, setup->shares[0].address) < 0)
			return settings_blame(setup->settings, SETTING_SHARE, -WEFT_EINVAL);
		node->listen = listen_on_shares(setup);
		if (!*node->security)
			node->security = "none"; /* it gets no farther than the shared network, which is checked */
	}
	return data_network_fill(setup);
}

static void fill_member(struct weft_member_opts *member, enum setting_id id, const struct setting *setting)
{
	/* clang-format off */
	switch (id) {
	case SETTING_CLUSTER:        member->cluster = setting->text; break;
	case SETTING_DATA_DIR:       member->data_dir = setting->text; break;
	case SETTING_ROLE:           member->role = (enum weft_member_role)setting->number; break;
	case SETTING_MIRROR_THRESHOLD: member->mirror_threshold = (unsigned int)setting->number; break;
	case SETTING_ZONE:           member->zone = setting->text; break;
	case SETTING_FOUNDERS:       member->founders = (unsigned int)setting->number; break;
	case SETTING_DISCOVERY:      member->expects_seeds = setting->text; break;
	case SETTING_PROFILE:        member->profile = (enum weft_member_profile)setting->number; break;
	case SETTING_ELECTION_TIMEOUT: member->election_timeout_ns = setting->number; break;
	case SETTING_HEARTBEAT:      member->heartbeat_ns = setting->number; break;
	case SETTING_REQUEST_TIMEOUT: member->request_timeout_ns = setting->number; break;
	case SETTING_DRAIN_TIMEOUT:  member->drain_timeout_ns = setting->number; break;
	case SETTING_VOTERS:         member->policy.voters = (unsigned int)setting->number; break;
	case SETTING_PRIORITY:       member->policy.priority = (unsigned int)setting->number; break;
	case SETTING_REPLACE_AFTER:  member->policy.replace_ns = setting->number; break;
	case SETTING_SNAPSHOT_AFTER: member->policy.snapshot_bytes = setting->number; break;
	case SETTING_GRACE:          member->grace_ns = setting->number; break;
	default:                     break;
	}
	/* clang-format on */
}

/* The library judges them, one setting more each time: the one to blame is that from which on they have been wrong. */
static int fill_and_check_member(struct setup *setup)
{
	enum setting_id culprit = 0;
	struct weft_node_opts plain;
	int rc = 0;

	weft_node_opts_init(&plain, sizeof plain);
	plain.name = "weftd";
	weft_member_opts_init(&setup->member, sizeof setup->member);
	setup->member.node = &plain;
	for (enum setting_id id = 0; id < SETTING_COUNT; id++) {
		if (rc == 0)
			culprit = id;
		if (id == SETTING_NAME)
			plain.name = setup->node.name;
		if (id == SETTING_ADVERTISE && *setup->advertise)
			setup->member.advertise = setup->advertise;
		fill_member(&setup->member, id, &setup->settings->of[id]);
		rc = weft_member_opts_check(&setup->member);
	}
	setup->member.node = &setup->node;
	setup->member.shared_network = setup->share_count ? setup->shares[0].name : NULL;
	return rc < 0 ? settings_blame(setup->settings, culprit, rc) : weft_member_opts_check(&setup->member);
}

static int fill_overlay(struct setup *setup)
{
	const struct setting *of = setup->settings->of;

	setup->has_overlay = of[SETTING_OVERLAY].number;
	setup->probe_interval_ns = of[SETTING_PROBE_INTERVAL].number;
	if (weft_overlay_topology_check(or_empty(of[SETTING_TOPOLOGY].text)) < 0)
		return settings_blame(setup->settings, SETTING_TOPOLOGY, -WEFT_EINVAL);
	if (enrollment_check_setting(of[SETTING_ENROLLMENT].text, setup->node.tls_dir, setup->has_overlay) < 0)
		return settings_blame(setup->settings, SETTING_ENROLLMENT, -WEFT_EINVAL);
	return 0;
}

static void fill_control(struct setup *setup)
{
	weft_control_opts_init(&setup->control, sizeof setup->control);
	setup->control.cluster = setup->member.cluster;
	setup->control.member = setup->node.name;
	setup->control.runtime_dir = setup->node.runtime_dir;
	setup->control.sleeps_at_once = true; /* so that it runs no membarrier */
}

int setup_init(struct setup *setup, const struct origins *origins)
{
	int rc;

	memset(setup, 0, sizeof *setup);
	rc = settings_read(origins->file, origins->options, &setup->settings);
	if (rc == 0)
		rc = fill_node(setup);
	if (rc == 0)
		rc = fill_overlay(setup);
	if (rc == 0)
		rc = fill_and_check_member(setup);
	if (rc == 0 && (rc = weft_discovery_check(setup->settings->of[SETTING_DISCOVERY].text)) < 0)
		settings_blame(setup->settings, SETTING_DISCOVERY, rc);
	if (rc == 0)
		rc = settings_read_http(setup->settings, &setup->http);
	if (rc == 0)
		rc = settings_read_rules(setup->settings, &setup->rules);
	if (rc < 0)
		setup_fini(setup);
	else
		fill_control(setup);
	return rc;
}

size_t setup_memory_for(const struct setup *setup, unsigned int worker_count)
{
	return MIN(worker_count * setup->settings->of[SETTING_MEMORY].number, setting_table[SETTING_MEMORY].max);
}

void setup_fini(struct setup *setup)
{
	settings_free(&setup->settings);
	weft_value_free(&setup->rules);
}
