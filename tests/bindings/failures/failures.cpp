/* SPDX-License-Identifier: Apache-2.0 */
/* The failures of test_failures.py, in C++. */
#include <cassert>
#include <weft/weft.hpp>

using namespace std::chrono_literals;

static void show(const weft::Result<> &result)
{
	std::printf("%s %s\n", weft_error_name(result.error().code), result.error().message.c_str());
}

static weft::Publisher publish(weft::Node &node, const char *topic)
{
	auto publisher = *node.publisher(topic);

	assert(publisher.wait(1));
	while (!publisher.publish("x"))
		assert(node.turn(1ms));
	return publisher;
}

int main()
{
	auto node = *weft::Node::open();
	weft_publisher_opts long_history;
	weft_subscriber_opts deep;
	weft_replay_opts resumed;

	weft_publisher_opts_init(&long_history, sizeof long_history);
	weft_subscriber_opts_init(&deep, sizeof deep);
	weft_replay_opts_init(&resumed, sizeof resumed);
	long_history.history = deep.depth = 5000;
	resumed.cursor = "?";
	show(node.publisher("a b"));
	show(node.publisher("t", &long_history));
	show(node.subscribe(
		"t", [](const weft::TopicMessage &) {}, &deep));
	show(weft::Replay::open("t", &resumed));
	show(publish(node, "stalled").flush(10ms));
	show(publish(node, "flush").flush());
	{
		auto publisher = publish(node, "close");

		while (weft_publisher_subscribers(publisher.get()))
			assert(node.turn(1ms));
		show(publisher.close());
	}
	assert(publish(node, "stop").close());
	publish(node, "done");
	show(node.close());
}
