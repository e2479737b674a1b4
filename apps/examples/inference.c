/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A complete service (docs/walkthrough.md). `inference serve NAME` maps the model that the cache calls NAME, follows that name
 * to new versions, answers requests as an instance of NAME, and publishes each result on the topic "results".
 * `inference ask NAME` sends each line of its input to an instance, and prints the answer.
 *
 * A model is a directory of two files: "version" is a label, and "weights" has a signed byte for each hash bucket of words.
 */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/cache_directory.h>
#include <weft/registry.h>
#include <weft/simple.h>
#include <weft/topic.h>
#include <weft/weft.h>

#define TEXT_MAX 1000

struct loaded_model {
	struct weft_cache_directory *directory;
	struct weft_cache_entry weights; /* read in place, from memory that the host's processes share */
	char version[32];
};

static const char *name;
static char host[65];
static struct weft_cache *cache;
static struct weft_publisher *results;
static struct loaded_model *current;          /* owned by the main thread */
static _Atomic(struct loaded_model *) loaded; /* passes from the loader to the main thread */
static atomic_bool stopping;

static void model_free(struct loaded_model *model)
{
	if (model)
		weft_cache_directory_close(&model->directory);
	free(model);
}

/* Fetches the parts that this host lacks, which can take long. */
static int model_load(const struct weft_blob_id *id, struct loaded_model **out)
{
	struct loaded_model *model = calloc(1, sizeof *model);
	struct weft_cache_entry version;
	int rc;

	if (!model)
		return weft_set_error(WEFT_ENOMEM, "out of memory");
	rc = weft_cache_directory_open(cache, id, NULL, weft_deadline_ms(60000), &model->directory);
	if (rc == 0)
		rc = weft_cache_directory_find(model->directory, "version", &version, sizeof version);
	if (rc == 0)
		rc = weft_cache_directory_find(model->directory, "weights", &model->weights, sizeof model->weights);
	if (rc == 0 &&
	    (!model->weights.size_bytes || !version.size_bytes || version.size_bytes >= sizeof model->version))
		rc = weft_set_error(WEFT_EINVAL, "a model needs weights, and a version of 1 to 31 bytes");
	if (rc != 0) {
		model_free(model);
		return rc;
	}
	memcpy(model->version, version.data, version.size_bytes);
	model->version[strcspn(model->version, "\n")] = '\0';
	*out = model;
	return 0;
}

/* The sum of the words' weights. The hash is FNV-1a. */
static long model_score(const struct loaded_model *model, const unsigned char *text, size_t len)
{
	const int8_t *weights = model->weights.data;
	long score = 0;

	for (size_t i = 0; i < len; i++) {
		uint32_t hash = 2166136261U;

		if (text[i] == ' ')
			continue;
		for (; i < len && text[i] != ' '; i++)
			hash = (hash ^ text[i]) * 16777619U;
		score += weights[hash % model->weights.size_bytes];
	}
	return score;
}

/* The loader thread. If a version cannot be loaded or the name is deleted, the service keeps the model that it has. */
static void *follow_name(void *unused)
{
	uint64_t known = 0;

	while (!atomic_load_explicit(&stopping, memory_order_relaxed)) {
		struct weft_cache_name latest;
		struct loaded_model *model = NULL;
		int rc = weft_cache_name_watch(cache, name, known, weft_deadline_ms(1000), &latest);

		if (rc == 0 && latest.version != 0)
			rc = model_load(&latest.id, &model);
		if (model) {
			fprintf(stderr, "loaded %s\n", model->version);
			/* Pairs with the exchange in answer. */
			model_free(atomic_exchange_explicit(&loaded, model, memory_order_release));
		}
		if (rc == 0) {
			known = latest.version;
		} else if (rc != -WEFT_ETIMEDOUT) {
			weft_fail("cannot load the model");
			sleep(1);
		}
	}
	return unused;
}

static void answer(struct weft_rx *rx, void *unused)
{
	/* Pairs with the exchange in follow_name. Switching here gives each request one whole version. */
	struct loaded_model *next = atomic_exchange_explicit(&loaded, NULL, memory_order_acquire);
	char result[TEXT_MAX + 128];
	int len, rc;

	(void)unused;
	if (next) {
		model_free(current);
		current = next;
	}
	/* Without a model the health probe fails, so callers do not pick this instance. */
	if (!current || rx->len_bytes > TEXT_MAX) {
		weft_reply_error(rx, current ? -WEFT_EMSGSIZE : -WEFT_EBUSY);
		return;
	}
	if (rx->len_bytes == 0) { /* the probe */
		weft_reply(rx, "", 0);
		return;
	}
	len = snprintf(result, sizeof result, "%s %s %ld %.*s", host, current->version,
		       model_score(current, rx->data, rx->len_bytes), (int)rx->len_bytes, (const char *)rx->data);
	/* Publish first, so that no answer is missing from the topic. If a subscriber is behind, the caller retries. */
	rc = weft_publish(results, result, (size_t)len);
	if (rc < 0)
		weft_reply_error(rx, rc);
	else
		weft_reply(rx, result, (size_t)len);
}

/* Serves until SIGINT or SIGTERM. */
static int run(struct weft_node *node, struct weft_control *control)
{
	struct weft_register_opts opts;
	struct weft_channel *channel;

	if (weft_channel_open(node, "score", NULL, &channel) < 0)
		return weft_fail(NULL);
	weft_channel_handle(channel, answer, NULL);
	weft_register_opts_init(&opts, sizeof opts);
	opts.probe = "score";
	if (weft_registry_register(control, name, &opts, WEFT_NEVER, NULL) < 0 || weft_node_run(node) < 0 ||
	    weft_registry_unregister(control, name, weft_deadline_ms(10000)) < 0)
		return weft_fail(NULL);
	/* Answer the callers that have not yet seen this instance leave. */
	for (uint64_t end_ns = weft_deadline_ms(200); weft_deadline_ms(0) < end_ns;)
		weft_worker_turn(weft_control_worker(control), end_ns);
	weft_channel_handle(channel, NULL, NULL);
	return 0;
}

static int serve(void)
{
	struct weft_control *control = NULL;
	struct weft_topics *topics = NULL;
	struct weft_control_opts opts;
	struct weft_node_opts node_opts;
	pthread_t loader;
	int status = 1;

	gethostname(host, sizeof host - 1);
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0; /* the main thread is the worker */
	weft_control_opts_init(&opts, sizeof opts);
	if (weft_node_open(&node_opts, &opts.node) < 0 || weft_control_open(&opts, WEFT_NEVER, &control) < 0 ||
	    weft_cache_open(NULL, WEFT_NEVER, &cache) < 0 ||
	    weft_topics_open(opts.node, weft_control_worker(control), NULL, &topics) < 0 ||
	    weft_publisher_open(topics, "results", NULL, &results) < 0) {
		weft_fail(NULL);
	} else if (pthread_create(&loader, NULL, follow_name, NULL) != 0) {
		fprintf(stderr, "inference: cannot start a thread\n");
	} else {
		status = run(opts.node, control);
		atomic_store_explicit(&stopping, true, memory_order_relaxed);
		pthread_join(loader, NULL);
	}
	if (weft_topics_close(&topics) < 0) /* waits until the subscribers have every result */
		status = weft_fail(NULL);
	weft_control_close(&control);
	weft_node_close(&opts.node);
	model_free(current);
	model_free(atomic_load_explicit(&loaded, memory_order_relaxed));
	weft_cache_close(&cache);
	return status;
}

/* Scoring a text twice does no harm, so a failed request is retried, for up to a minute. */
static int ask_once(struct weft_simple *client, const char *peer, const char *text)
{
	uint64_t end_ns = weft_deadline_ms(60000);
	struct weft_simple_message *reply;
	int rc;

	while ((rc = weft_simple_request(client, peer, text, strlen(text), weft_deadline_ms(2000), &reply)) < 0) {
		if (rc == -WEFT_EMSGSIZE || rc == -WEFT_EINVAL || weft_deadline_ms(0) > end_ns)
			return weft_fail(NULL);
		weft_fail("retrying");
		usleep(100000);
	}
	dprintf(STDOUT_FILENO, "%s\n", reply->data);
	weft_simple_free(reply);
	return 0;
}

static int ask(void)
{
	struct weft_simple *client;
	char peer[256], *line = NULL;
	size_t size = 0;
	int status = 0;

	snprintf(peer, sizeof peer, "@%s", name);
	if (weft_simple_open(NULL, "score", &client) < 0)
		return weft_fail(NULL);
	while (status == 0 && getline(&line, &size, stdin) > 0) {
		line[strcspn(line, "\n")] = '\0';
		status = ask_once(client, peer, line);
	}
	free(line);
	weft_simple_close(&client);
	return status;
}

int main(int argc, char **argv)
{
	if (argc != 3 || (strcmp(argv[1], "serve") != 0 && strcmp(argv[1], "ask") != 0)) {
		fprintf(stderr, "usage: inference serve|ask NAME\n");
		return 2;
	}
	name = argv[2];
	return strcmp(argv[1], "serve") == 0 ? serve() : ask();
}
