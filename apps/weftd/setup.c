/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From settings to options. What is wrong is blamed on the setting, and so on its line.
 */
#include "setup.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/cpuset.h>
#include <weft/discovery.h>
#include <weft/parse.h>

/* ---- the items of lists ---- */

/* Returns its network, or NULL with the last error. */
static const struct weft_net_driver *read_address(const char *text, struct weft_net_address *out)
{
	char name[ITEM_BYTES], *address = strcpy(name, text);
	const struct weft_net_driver *net;

	strsep(&address, ":");
	if (!address || *name < 'a') {
		weft_set_error(WEFT_EINVAL, "\"%s\" is no NET:ADDRESS, such as udp:10.0.0.1:7000", text);
		return NULL;
	}
	net = weft_net_addresses(name);
	return net && net->address_read(address, out) == 0 ? net : NULL;
}

static int check_address(struct setup *setup, const char *text)
{
	struct weft_net_address parsed;
	const struct weft_net_driver *net = read_address(text, &parsed);

	if (!net)
		return -WEFT_EINVAL;
	if (setup->settings->of[SETTING_SECURITY].text || (strchr(text, ':')[1] && net->is_loopback(&parsed)))
		return 0;
	return weft_set_error(WEFT_EACCES,
			      "%s reaches beyond this machine, where nothing is encrypted or authenticated yet: if all "
			      "who are on the network are trusted, set security to none",
			      text);
}

/* All networks write the addresses of peers as udp does. */
static int check_advertised(struct setup *setup, const char *text)
{
	const struct weft_net_driver *udp = weft_net_addresses("udp");
	struct weft_net_address parsed;

	(void)setup;
	if (!read_address(text, &parsed) || udp->address_read(strchr(text, ':') + 1, &parsed) < 0)
		return -WEFT_EINVAL;
	if (weft_net_is_host(udp, &parsed))
		return 0;
	return weft_set_error(WEFT_EINVAL, "other members could not send to %s: name a host and a port", text);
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
	size_t len = strcspn(text, "=:");

	if (setup->share_count++ == WORKERS_MAX)
		return weft_set_error(WEFT_EINVAL, "at most %d networks are shared", WORKERS_MAX);
	if (text[len] != '=')
		snprintf(share->name, sizeof share->name, "%s", unnamed && *unnamed ? unnamed : WEFT_SWITCH_NAME);
	else if (len && len <= WEFT_NAME_MAX)
		memcpy(share->name, text, len);
	else
		return weft_set_error(WEFT_EINVAL, "the name of a network has 1 to %d letters", WEFT_NAME_MAX);
	if (share != setup->shares && text[len] != '=')
		return weft_set_error(WEFT_EINVAL, "each network but the first needs a name: write NAME=%s", text);
	strcpy(share->address, text[len] == '=' ? text + len + 1 : text);
	for (const struct share *other = setup->shares; other < share; other++)
		if (strcmp(other->name, share->name) == 0)
			return weft_set_error(WEFT_EINVAL, "two networks are called \"%s\"", share->name);
	return check_address(setup, share->address);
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
		return weft_set_error(WEFT_EINVAL, "\"%s\" is not the number of a user: `id -u NAME` tells it", text);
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
	return weft_set_error(WEFT_EINVAL, "\"%s\" cannot be required: `weftd --help` tells what can", text);
}

struct list {
	struct setup *setup;
	int (*take)(struct setup *setup, const char *item);
};

static int take_item(void *arg, char *item)
{
	const struct list *list = arg;

	if (strlen(item) >= ITEM_BYTES)
		return weft_set_error(WEFT_EINVAL, "\"%.40s...\" is too long", item);
	return list->take(list->setup, item);
}

static int take_list(struct setup *setup, enum setting_id id, int (*take)(struct setup *setup, const char *item))
{
	const char *text = setup->settings->of[id].text;
	int rc;

	if (!text || (id != SETTING_ADVERTISE && strcmp(text, "none") == 0))
		return 0;
	rc = weft_parse_list(text, id == SETTING_ADVERTISE ? '+' : ',', take_item, &(struct list){setup, take});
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
	if (*or_empty(settings->of[id].text) != '~')
		return 0;
	return settings_blame(settings, id, weft_set_error(WEFT_EINVAL, "only a shell knows ~: write the whole path"));
}

static int fill_node(struct setup *setup)
{
	const struct setting *of = setup->settings->of;
	struct weft_node_opts *node = &setup->node;

	weft_node_opts_init(node, sizeof *node);
	node->name = of[SETTING_NAME].text;
	node->idle = (enum weft_idle)of[SETTING_CONTROL_IDLE].number;
	node->memory_max_bytes = of[SETTING_MEMORY].number;
	node->runtime_dir = or_empty(of[SETTING_RUNTIME_DIR].text);
	node->listen = or_empty(of[SETTING_LISTEN].text);
	node->security = or_empty(of[SETTING_SECURITY].text);
	node->peers = node->share = "none";
	node->allowed_uids = setup->uids;
	if (take_list(setup, SETTING_SHARE, take_share) < 0 || take_list(setup, SETTING_DEVICES, take_device) < 0 ||
	    take_list(setup, SETTING_LISTEN, check_address) < 0 ||
	    take_list(setup, SETTING_LISTEN, check_names_host) < 0 ||
	    take_list(setup, SETTING_ADVERTISE, check_advertised) < 0 ||
	    check_cores(setup->settings, SETTING_CONTROL_CORES) < 0 ||
	    check_cores(setup->settings, SETTING_WORKER_CORES) < 0 ||
	    check_directory(setup->settings, SETTING_DATA_DIR) < 0 ||
	    check_directory(setup->settings, SETTING_RUNTIME_DIR) < 0 ||
	    take_list(setup, SETTING_ALLOWED_UIDS, take_uid) < 0 ||
	    take_list(setup, SETTING_REQUIRE, take_requirement) < 0)
		return -WEFT_EINVAL;
	if (setup->share_count && node->require & WEFT_REQUIRE_ZERO_COPY) {
		weft_set_error(WEFT_EINVAL,
			       "zero-copy cannot be had with share, which copies each packet: leave one out");
		return settings_blame(setup->settings, SETTING_REQUIRE, -WEFT_EINVAL);
	}
	if (setup->share_count && !*node->listen) {
		if (check_names_host(setup, setup->shares[0].address) < 0)
			return settings_blame(setup->settings, SETTING_SHARE, -WEFT_EINVAL);
		node->listen = "member:";
		node->security = "none"; /* it gets no farther than the shared network, which has been checked */
	}
	return 0;
}

static void fill_member(struct weft_member_opts *member, enum setting_id id, const struct setting *setting)
{
	/* clang-format off */
	switch (id) {
	case SETTING_CLUSTER:        member->cluster = setting->text; break;
	case SETTING_DATA_DIR:       member->data_dir = setting->text; break;
	case SETTING_ROLE:           member->role = (enum weft_member_role)setting->number; break;
	case SETTING_ZONE:           member->zone = setting->text; break;
	case SETTING_FOUNDERS:       member->founders = (unsigned int)setting->number; break;
	case SETTING_DISCOVERY:      member->expects_seeds = setting->text; break;
	case SETTING_ADVERTISE:      member->advertise = setting->text; break;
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
		fill_member(&setup->member, id, &setup->settings->of[id]);
		rc = weft_member_opts_check(&setup->member);
	}
	setup->member.node = &setup->node;
	setup->member.shared_network = setup->share_count ? setup->shares[0].name : NULL;
	return rc < 0 ? settings_blame(setup->settings, culprit, rc) : weft_member_opts_check(&setup->member);
}

int setup_init(struct setup *setup, const struct origins *origins)
{
	int rc;

	memset(setup, 0, sizeof *setup);
	rc = settings_read(origins->file, origins->options, &setup->settings);
	if (rc == 0)
		rc = fill_node(setup);
	if (rc == 0)
		rc = fill_and_check_member(setup);
	if (rc == 0 && (rc = weft_discovery_check(setup->settings->of[SETTING_DISCOVERY].text)) < 0)
		settings_blame(setup->settings, SETTING_DISCOVERY, rc);
	if (rc < 0)
		setup_fini(setup);
	return rc;
}

void setup_fini(struct setup *setup)
{
	settings_free(&setup->settings);
}
