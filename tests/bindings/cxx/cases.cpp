/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The classes of weft/weft.hpp. Taking the value of a failed Result aborts, so each * is a check too.
 */
#include <cassert>
#include <cstring>
#include <stdexcept>
#include <thread>
#include <weft/weft.hpp>

using namespace std::chrono_literals;
using weft::Bytes;
using weft::Result;

static_assert(!std::is_copy_constructible_v<weft::Channel> && std::is_nothrow_move_assignable_v<weft::Channel>);

template <class F> static void turn_until(weft::Node &node, F condition)
{
	while (!condition())
		assert(node.turn(1ms));
}

static void a_deferred_call_sees_its_deadline_and_cancellation()
{
	auto node = *weft::Node::open("cxx-calls");
	auto channel = *node.channel("test");
	auto sender = *channel.sender("cxx-calls");
	weft::Call call;
	weft_op *op = nullptr;

	channel.on_message([&](weft::Message &request) { call = *request.defer(); });
	assert(sender.wait());
	assert(sender.request(
		"", 1h, [](const Result<Bytes> &) {}, &op));
	turn_until(node, [&] { return static_cast<bool>(call); });
	assert(call.status() && call.deadline().ns != WEFT_NEVER);
	weft_op_cancel(op);
	turn_until(node, [&] { return call.status().error().code == -WEFT_ECANCELED; });
	assert(call.reply("late") && !call);
}

static void requests_loans_and_exceptions()
{
	weft::Loan kept; /* outlives the node's handle */
	auto node = *weft::Node::open("cxx");
	auto channel = *node.channel("test");
	auto sender = *channel.sender("cxx");
	std::string answer;
	int status = 0;

	assert(weft::Node::open("cxx").error().code == -WEFT_EADDRINUSE);
	channel.on_message([&, word = std::make_unique<std::string>("pong")](weft::Message &message) {
		if (message.bytes() == "throw")
			throw std::runtime_error("on purpose");
		if (message.is_request())
			assert(message.reply(*word));
		else
			kept = *message.keep();
	});
	auto moved = std::move(channel);
	// NOLINTNEXTLINE(bugprone-use-after-move): a handle is empty after a move
	assert(!channel && moved && sender.wait(60s));
	// NOLINTNEXTLINE(bugprone-assert-side-effect): this program is never built with NDEBUG
	assert(sender.request("ping", 60s, [&](Result<Bytes> reply) { answer = *reply; }));
	turn_until(node, [&] { return answer == "pong"; });

	// NOLINTNEXTLINE(bugprone-assert-side-effect)
	assert(sender.request("throw", 60s, [&](const Result<Bytes> &reply) { status = reply.error().code; }));
	assert(node.run().error().message == "a callback threw: on purpose");
	turn_until(node, [&] { return status == -WEFT_ECANCELED; });

	auto loan = node.loan(100000);
	turn_until(node, [&] { return loan || (loan = node.loan(100000)); });
	std::memset(loan->data(), 'x', loan->size());
	turn_until(node, [&] { return bool(sender.send(*loan)); });
	assert(!*loan && sender.send(*loan).error().code == -WEFT_EINVAL);
	turn_until(node, [&] { return bool(kept); });
	assert(kept.bytes() == std::string(100000, 'x'));
	assert(sender.request("pending at close", {}, [](const Result<Bytes> &) {}));
}

static void timers_and_topics()
{
	auto node = *weft::Node::open();
	std::string news;
	weft::Timer timer;
	int fired = 0;

	node.timer([] { std::abort(); }).set(0ms); /* destroyed, so cancelled */
	timer = node.timer([&] {
		timer.set(1ms);
		if (fired == 2)
			timer = {};
		if (++fired == 3)
			node.stop();
	});
	timer.set(1ms);
	assert(node.run() && fired == 3);

	auto subscriber = *node.subscribe("news.>", [&](const weft::TopicMessage &message) { news = message.bytes(); });
	auto blocking = *weft::Subscriber::open("news.*");
	assert(subscriber.sync(60s));
	auto publisher = *node.publisher("news.local");
	assert(publisher.wait(2, 60s) && publisher.publish("rain"));
	turn_until(node, [&] { return news == "rain"; });
	assert(blocking.next(60s)->bytes() == "rain" && publisher.flush(60s));
	assert(!weft::Publisher::open("no spaces"));

	weft::Subscriber once;
	once = *node.subscribe("news.local", [&](const weft::TopicMessage &) { once = {}; });
	assert(publisher.publish("sun") && once.sync(60s).error().code == -WEFT_ECANCELED && !once);
}

static void blobs()
{
	weft::Blob blob; /* outlives the cache's handle */
	{
		auto cache = weft::Cache::open(60s);
		while (cache.error().code == -WEFT_ECONNREFUSED) { /* the holder is starting */
			std::this_thread::sleep_for(10ms);
			cache = weft::Cache::open(60s);
		}
		blob = *cache->map(*cache->put("content"));
		assert(cache->map({}).error().code == -WEFT_ENOENT);
	}
	assert(blob.bytes() == "content");
}

static void simple_calls()
{
	auto server = *weft::Simple::open("server", "test"), client = *weft::Simple::open("", "test");
	std::thread replier([&] { assert(server.receive()->reply("pong")); });

	assert(client.request("server", "ping", 60s)->bytes() == "pong");
	replier.join();
	assert(client.send("server", "note") && client.flush() && server.receive(60s)->bytes() == "note");
	assert(server.receive(0s).error().code == -WEFT_ETIMEDOUT);
	assert(client.send("@name", "", 10ms).error().message.find("no weftd") != std::string::npos);
}

int main()
{
	requests_loans_and_exceptions();
	a_deferred_call_sees_its_deadline_and_cancellation();
	timers_and_topics();
	blobs();
	simple_calls();
}
