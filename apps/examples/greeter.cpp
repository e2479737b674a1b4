/* SPDX-License-Identifier: Apache-2.0 */
/*
 * C++: `greeter` answers requests until Ctrl-C; `greeter NAME` sends it one.
 */
#include <iostream>
#include <weft/weft.hpp>

static weft::Result<> serve()
{
	auto node = weft::Node::open("greeter");
	if (!node)
		return node.error();
	auto channel = node->channel("greet");
	if (!channel)
		return channel.error();
	channel->on_message([](weft::Message &request) {
		if (auto sent = request.reply("hello, " + std::string(request.bytes())); !sent)
			std::cerr << sent.error().message << '\n';
	});
	return node->run();
}

static weft::Result<> ask(const char *name)
{
	auto client = weft::Simple::open("", "greet");
	if (!client)
		return client.error();
	auto reply = client->request("greeter", name, std::chrono::seconds(10));
	if (!reply)
		return reply.error();
	std::cout << reply->bytes() << '\n';
	return {};
}

int main(int argc, char **argv)
{
	auto result = argc > 1 ? ask(argv[1]) : serve();
	if (!result)
		std::cerr << result.error().message << '\n';
	return !result;
}
