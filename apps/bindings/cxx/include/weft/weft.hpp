/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft for C++17 (docs/bindings/cxx.md). Handles own their object, can be moved but not copied, and keep their parent open, so they may be
 * destroyed in any order. Errors are returned as a Result. get() gives the C object, whose header documents the details.
 *
 * A Node and all that is opened on it belong to one thread, and callbacks run inside its run(), turn() and waits. Do not destroy
 * a channel's last handle in its own handler, or a node's in any callback. Simple and Cache may be used from any thread.
 */
#ifndef WEFT_WEFT_HPP
#define WEFT_WEFT_HPP

#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <weft/cache.h>
#include <weft/replay.h>
#include <weft/simple.h>
#include <weft/weft.h>

namespace weft
{

using Bytes = std::string_view;

struct Error {
	int code = 0; /* a negative -WEFT_E... */
	std::string message;

	static Error last(int code)
	{
		return {code, weft_last_error()};
	}
};

template <class T = void> class Result;

/* Success, or an Error. */
template <> class [[nodiscard]] Result<void>
{
      public:
	Result() = default;
	Result(Error error) : error_(std::move(error))
	{
	}
	explicit operator bool() const
	{
		return error_.code == 0;
	}
	const Error &error() const
	{
		return error_;
	}

      private:
	Error error_;
};

/* A value, or an Error. Taking the value of an error prints the error and aborts. */
template <class T> class [[nodiscard]] Result : public Result<>
{
      public:
	Result(T value) : value_(std::move(value))
	{
	}
	Result(Error error) : Result<>(std::move(error))
	{
	}
	T &operator*() &
	{
		return *operator->();
	}
	T operator*() &&
	{
		return std::move(*operator->());
	}
	T *operator->()
	{
		if (!value_) {
			std::fprintf(stderr, "weft: unchecked error: %s\n", error().message.c_str());
			std::abort();
		}
		return &*value_;
	}

      private:
	std::optional<T> value_;
};

/* A time of weft_clock_real; made from a duration, that long from now. The default is no deadline. */
struct Deadline {
	uint64_t ns = WEFT_NEVER;

	Deadline() = default;
	template <class Rep, class Period> Deadline(std::chrono::duration<Rep, Period> timeout)
	{
		double wait_ns = std::chrono::duration<double, std::nano>(timeout).count();

		if (wait_ns < 1e18)
			ns = weft_clock_now(weft_clock_real()) + (wait_ns > 0 ? static_cast<uint64_t>(wait_ns) : 0);
	}
	static Deadline at(uint64_t time_ns)
	{
		Deadline deadline;

		deadline.ns = time_ns;
		return deadline;
	}
	uint64_t remaining_ns() const
	{
		uint64_t now_ns = weft_clock_now(weft_clock_real());

		return ns == WEFT_NEVER ? ns : ns > now_ns ? ns - now_ns : 0;
	}
};

namespace detail
{

inline Result<> check(int rc)
{
	return rc < 0 ? Result<>(Error::last(rc)) : Result<>();
}
inline Bytes bytes(const void *data, size_t len_bytes)
{
	return {static_cast<const char *>(data), len_bytes};
}

inline Error request_error(int status)
{
	const weft_error_info *error = weft_request_error();

	return {status, error && error->message ? error->message : weft_error_text(status)};
}

/* A destructor has nobody to return a loss to. */
inline void print_loss(int rc)
{
	if (rc < 0)
		std::fprintf(stderr, "weft: %s\n", weft_last_error());
}

template <class C, int Close(C **)> void close_or_print(C **object)
{
	print_loss(Close(object));
}

/* A C object, and what must outlive it. */
template <class C> struct Owned {
	C *object = nullptr;
	void (*close)(C **) = nullptr;
	std::shared_ptr<void> parent, callback;

	~Owned()
	{
		if (object)
			close(&object);
	}
};

template <class C> class Handle
{
      public:
	using Object = C;
	Handle() = default;
	Handle(Handle &&) noexcept = default;
	Handle &operator=(Handle &&) noexcept = default;
	C *get() const
	{
		return owned_ ? owned_->object : nullptr;
	}
	explicit operator bool() const
	{
		return get() != nullptr;
	}

	/* For this header: makes an H by a C function whose last parameter is the result. */
	template <class H, auto Close, class Open, class... Args>
	// NOLINTNEXTLINE(performance-unnecessary-value-param): it is moved
	static Result<H> make(std::shared_ptr<void> parent, Open open, Args... args)
	{
		H handle;
		auto &owned = static_cast<Handle &>(handle).owned_ = std::make_shared<Owned<C>>();

		owned->parent = std::move(parent);
		owned->close = [](C **object) {
			if constexpr (std::is_invocable_v<decltype(Close), C **>)
				Close(object);
			else
				Close(*object);
		};
		if (int rc = open(args..., &owned->object); rc < 0)
			return Error::last(rc);
		return Result<H>(std::move(handle));
	}
	const std::shared_ptr<Owned<C>> &owned() const
	{
		return owned_;
	}

      private:
	std::shared_ptr<Owned<C>> owned_;
};

template <class H, auto Close, class... Args> Result<H> make(std::shared_ptr<void> parent, Args... args)
{
	return Handle<typename H::Object>::template make<H, Close>(std::move(parent), args...);
}

struct NodeState {
	weft_node *node = nullptr;
	weft_worker *worker = nullptr;
	weft_topics *topics = nullptr;
	Error thrown; /* the first exception of a callback, until run() or turn() returns it */

	~NodeState()
	{
		if (topics)
			print_loss(weft_topics_close(&topics));
		if (node)
			weft_node_close(&node);
	}
	/* No exception may unwind through C. Returns whether call returned. */
	template <class F> bool guard(F &&call) noexcept
	{
#ifdef __cpp_exceptions
		try {
			call();
		} catch (const std::exception &exception) {
			return fail(exception.what());
		} catch (...) {
			return fail("an unknown exception");
		}
#else
		call();
#endif
		return true;
	}
	bool fail(const char *what)
	{
		if (!thrown.code)
			thrown = {-WEFT_ECANCELED, std::string("a callback threw: ") + what};
		if (is_running)
			weft_node_stop(node);
		return false;
	}
	bool is_running = false;
};

/* Holds any callable, also one that cannot be copied, and keeps it alive while it runs. */
template <class... Args> struct Callback {
	NodeState *node;
	std::function<void(Args...)> function;

	template <class F> void set(F call)
	{
		function = [held = std::make_shared<F>(std::move(call))](Args... args) { (*held)(args...); };
	}
	bool operator()(Args... args) const noexcept
	{
		return node->guard([&] {
			auto running = function;
			running(args...);
		});
	}
};

} // namespace detail

/* A buffer that is sent without a copy, or a received message that was kept (which is read-only). */
class Loan : public detail::Handle<weft_loan>
{
      public:
	char *data() const
	{
		return static_cast<char *>(weft_loan_data(get()));
	}
	size_t size() const
	{
		return weft_loan_len(get());
	}
	Bytes bytes() const
	{
		return {data(), size()};
	}
	void trim(size_t len_bytes)
	{
		weft_loan_trim(get(), len_bytes);
	}
	/* Gives up ownership. */
	weft_loan *release()
	{
		return std::exchange(owned()->object, nullptr);
	}
};

/* A request that is answered later. Destroying it unanswered answers it with -WEFT_ECANCELED. */
class Call : public detail::Handle<weft_call>
{
      public:
	Deadline deadline() const
	{
		return Deadline::at(weft_call_deadline(get()));
	}
	/* An error if the requester no longer waits. */
	Result<> status() const
	{
		return detail::check(weft_call_status(get()));
	}
	/* Both empty the call. */
	Result<> reply(Bytes data)
	{
		return end(0, data);
	}
	Result<> reply_error(int code)
	{
		return end(code, {});
	}
	static void cancel(weft_call *call)
	{
		weft_call_reply(call, -WEFT_ECANCELED, nullptr, 0);
	}

      private:
	Result<> end(int code, Bytes data)
	{
		if (!*this)
			return Error{-WEFT_EINVAL, "the call is empty: it was answered or moved"};
		return detail::check(
			weft_call_reply(std::exchange(owned()->object, nullptr), code, data.data(), data.size()));
	}
};

/* A message or request, during its handler only. */
class Message
{
      public:
	Message(weft_rx *rx, const std::weak_ptr<void> &channel) : rx_(rx), channel_(channel)
	{
	}
	Message(const Message &) = delete;
	weft_rx *get() const
	{
		return rx_;
	}
	Bytes bytes() const
	{
		return detail::bytes(rx_->data, rx_->len_bytes);
	}
	const char *peer() const
	{
		return rx_->peer;
	}
	bool is_request() const
	{
		return rx_->is_request;
	}
	Result<> reply(Bytes data)
	{
		return detail::check(weft_reply(rx_, data.data(), data.size()));
	}
	Result<> reply_error(int code)
	{
		return detail::check(weft_reply_error(rx_, code));
	}
	Deadline deadline() const
	{
		return Deadline::at(weft_rx_deadline(rx_));
	}
	Result<Call> defer()
	{
		if (channel_.expired())
			return Error{-WEFT_ECLOSED, "the channel is being closed"};
		return detail::make<Call, Call::cancel>(channel_.lock(), weft_rx_defer, rx_);
	}
	Result<Loan> keep()
	{
		if (channel_.expired())
			return Error{-WEFT_ECLOSED, "the channel is being closed"};
		return detail::make<Loan, weft_loan_release>(channel_.lock(), weft_rx_keep, rx_);
	}

      private:
	weft_rx *rx_;
	const std::weak_ptr<void> &channel_;
};

/* Sends never wait: they fail with -WEFT_EAGAIN until the peer is connected and has room. */
class Sender : public detail::Handle<weft_sender>
{
      public:
	Result<> wait(Deadline deadline = {})
	{
		return detail::check(weft_sender_wait(get(), deadline.ns));
	}
	Result<> send(Bytes data)
	{
		return detail::check(weft_send(get(), data.data(), data.size()));
	}
	/* Empties loan, except after -WEFT_EAGAIN. */
	Result<> send(Loan &loan)
	{
		if (!loan)
			return Error{-WEFT_EINVAL, "the loan is empty: it was sent or moved"};
		int rc = weft_send_loan(get(), loan.get(), nullptr);

		if (rc != -WEFT_EAGAIN)
			loan.release();
		return detail::check(rc);
	}
	/* If it succeeds, on_reply(Result<Bytes>) is called once; the bytes are valid during that call. Until then, *op can be given to weft_op_cancel. */
	template <class F> Result<> request(Bytes data, Deadline deadline, F on_reply, weft_op **op = nullptr)
	{
		using Pending = std::pair<detail::NodeState *, F>;
		auto pending = std::make_unique<Pending>(static_cast<detail::NodeState *>(weft_sender_user(get())),
							 std::move(on_reply));
		auto end = [](weft_rx *rx, int status, void *user) {
			std::unique_ptr<Pending> ended(static_cast<Pending *>(user));

			ended->first->guard([&] {
				ended->second(rx ? Result<Bytes>(detail::bytes(rx->data, rx->len_bytes))
						 : Result<Bytes>(detail::request_error(status)));
			});
		};
		int rc = weft_request(get(), data.data(), data.size(), deadline.ns, end, pending.get(), op);

		if (rc == 0)
			static_cast<void>(pending.release()); /* the callback frees it */
		return detail::check(rc);
	}
};

class Channel : public detail::Handle<weft_channel>
{
      public:
	/* Sets or replaces handler(Message &). If that throws, an unanswered request gets -WEFT_ECANCELED. */
	template <class F> void on_message(F handler)
	{
		auto deliver = [](weft_rx *rx, void *user) {
			auto *current = static_cast<Handler *>(user);
			Message message(rx, current->channel);

			if (!current->callback(message) && rx->is_request)
				weft_reply_error(rx, -WEFT_ECANCELED);
		};
		if (!owned()->callback)
			owned()->callback = std::make_shared<Handler>(Handler{{node(), {}}, owned()});
		static_cast<Handler *>(owned()->callback.get())->callback.set(std::move(handler));
		weft_channel_handle(get(), deliver, owned()->callback.get());
	}
	/* To "NODE" or "NODE/WORKER". It waits for a peer that is not running, and reconnects to a restarted one. */
	Result<Sender> sender(const std::string &peer)
	{
		weft_sender_opts opts;

		weft_sender_opts_init(&opts, sizeof opts);
		opts.wait_for_peer = true;
		opts.user = node();
		return detail::make<Sender, weft_sender_close>(owned(), weft_sender_open, node()->worker, get(),
							       peer.c_str(), &opts);
	}

      private:
	struct Handler {
		detail::Callback<Message &> callback;
		std::weak_ptr<void> channel;
	};
	detail::NodeState *node() const
	{
		return static_cast<detail::NodeState *>(owned()->parent.get());
	}
};

/* Fires once for each set(). Destroying it cancels it. */
class Timer
{
      public:
	void set(Deadline deadline)
	{
		weft_timer_set(state_->node->worker, &state_->timer, deadline.ns);
	}
	void cancel()
	{
		weft_timer_cancel(state_->node->worker, &state_->timer);
	}

      private:
	friend class Node;
	struct State {
		std::shared_ptr<detail::NodeState> node;
		detail::Callback<> callback;
		weft_timer timer;

		~State()
		{
			weft_timer_cancel(node->worker, &timer);
		}
	};
	std::unique_ptr<State> state_;
};

class Publisher : public detail::Handle<weft_publisher>
{
      public:
	static constexpr auto close_unchecked = detail::close_or_print<weft_publisher, weft_publisher_close>;
	/* A blocking one, for any thread; see also Node::publisher. */
	static Result<Publisher> open(const std::string &topic, const weft_publisher_opts *opts = nullptr)
	{
		return detail::make<Publisher, close_unchecked>({}, weft_publisher_open, nullptr, topic.c_str(), opts);
	}
	Result<> publish(Bytes data)
	{
		return detail::check(weft_publish(get(), data.data(), data.size()));
	}
	/* Empties it. An error says that messages may be lost; the destructor prints that. */
	Result<> close()
	{
		return *this ? detail::check(weft_publisher_close(&owned()->object)) : Result<>();
	}
	Result<> wait(unsigned int subscribers, Deadline deadline = {})
	{
		return detail::check(weft_publisher_wait(get(), subscribers, deadline.remaining_ns()));
	}
	Result<> flush(Deadline deadline = {})
	{
		return detail::check(weft_publisher_flush(get(), deadline.remaining_ns()));
	}
};

/* Valid during its callback, or until the subscriber's next call. If missed is not 0 it only reports a gap. */
struct TopicMessage : weft_topic_message {
	Bytes bytes() const
	{
		return detail::bytes(data, len_bytes);
	}
};

class Subscriber : public detail::Handle<weft_subscriber>
{
      public:
	/* A blocking one, for any thread; see also Node::subscribe. */
	static Result<Subscriber> open(const std::string &pattern, const weft_subscriber_opts *opts = nullptr)
	{
		return detail::make<Subscriber, weft_subscriber_close>({}, weft_subscriber_open, nullptr,
								       pattern.c_str(), opts);
	}
	Result<TopicMessage> next(Deadline deadline = {})
	{
		const weft_topic_message *message;

		if (int rc = weft_subscriber_next(get(), deadline.remaining_ns(), &message); rc < 0)
			return Error::last(rc);
		return TopicMessage{*message};
	}
	Result<> sync(Deadline deadline = {})
	{
		return detail::check(weft_subscriber_sync(get(), deadline.ns));
	}
	void ack()
	{
		weft_subscriber_ack(get());
	}
};

/* Recorded messages, then live ones. It has a blocking session of its own. */
class Replay : public detail::Handle<weft_replay>
{
      public:
	static Result<Replay> open(const std::string &pattern, const weft_replay_opts *opts = nullptr)
	{
		return detail::make<Replay, weft_replay_close>({}, weft_replay_open, nullptr, pattern.c_str(), opts);
	}
	Result<TopicMessage> next(Deadline deadline = {})
	{
		const weft_topic_message *message;

		if (int rc = weft_replay_next(get(), deadline.ns, &message); rc < 0)
			return Error::last(rc);
		return TopicMessage{*message};
	}
	Result<std::string> cursor() const
	{
		char *text;

		if (int rc = weft_replay_cursor(get(), &text); rc < 0)
			return Error::last(rc);
		return std::string(std::unique_ptr<char, void (*)(void *)>(text, std::free).get());
	}
};

/* A node whose one worker is the calling thread. */
class Node
{
      public:
	Node(Node &&) noexcept = default;
	Node &operator=(Node &&) noexcept = default;
	/* An empty name stands for that of opts, or a unique one. worker_count is ignored. */
	static Result<Node> open(const std::string &name = {}, const weft_node_opts *opts = nullptr)
	{
		Node node;
		weft_node_opts full;

		weft_node_opts_init(&full, sizeof full);
		full = opts ? *opts : full;
		full.name = name.empty() ? full.name : name.c_str();
		full.worker_count = 0;
		if (int rc = weft_node_open(&full, &node.state_->node); rc < 0)
			return Error::last(rc);
		node.state_->worker = weft_node_worker(node.get(), 0);
		return Result<Node>(std::move(node));
	}
	weft_node *get() const
	{
		return state_ ? state_->node : nullptr;
	}
	const char *name() const
	{
		return weft_node_name(get());
	}

	/* Runs until stop(), SIGINT, SIGTERM or an exception in a callback, which it returns as -WEFT_ECANCELED. */
	Result<> run()
	{
		state_->is_running = true;
		int rc = state_->thrown.code ? 0 : weft_node_run(get());

		state_->is_running = false;
		return rc < 0 ? Error::last(rc) : std::exchange(state_->thrown, {});
	}
	/* One iteration of run(); if there is no work it may sleep until the deadline. */
	Result<> turn(Deadline deadline = {})
	{
		weft_worker_turn(state_->worker, state_->thrown.code ? 0 : deadline.ns);
		return std::exchange(state_->thrown, {});
	}
	void stop()
	{
		weft_node_stop(get());
	} /* from any thread */
	Result<> flush(Deadline deadline = {})
	{
		return detail::check(weft_flush(state_->worker, deadline.ns, nullptr, 0));
	}

	/* Delivers what was published, and empties the node. -WEFT_EBUSY while something that was opened on it remains. */
	Result<> close()
	{
		if (state_.use_count() > 1)
			return Error{-WEFT_EBUSY, "destroy the node's channels, publishers and other handles first"};
		Result<> result = state_ ? detail::check(weft_topics_close(&state_->topics)) : Result<>();

		state_.reset();
		return result;
	}

	Result<Channel> channel(const std::string &channel_name, const weft_channel_opts *opts = nullptr)
	{
		return detail::make<Channel, weft_channel_close>(state_, weft_channel_open, get(), channel_name.c_str(),
								 opts);
	}
	/* -WEFT_EAGAIN while memory is being mapped: turn(), and try again. */
	Result<Loan> loan(size_t len_bytes)
	{
		return detail::make<Loan, weft_loan_release>(state_, weft_loan_get, state_->worker, len_bytes);
	}
	template <class F> Timer timer(F on_fire)
	{
		Timer made;

		made.state_.reset(new Timer::State{state_, {state_.get(), {}}, {}});
		weft_timer_init(
			&made.state_->timer,
			[](weft_timer *, void *user) { static_cast<Timer::State *>(user)->callback(); },
			made.state_.get());
		made.state_->callback.set(std::move(on_fire));
		return made;
	}
	/* Its publish() fails with -WEFT_EAGAIN instead of waiting. */
	Result<Publisher> publisher(const std::string &topic, const weft_publisher_opts *opts = nullptr)
	{
		if (int rc = open_topics(); rc < 0)
			return Error::last(rc);
		return detail::make<Publisher, Publisher::close_unchecked>(state_, weft_publisher_open, state_->topics,
									   topic.c_str(), opts);
	}
	/* Calls handler(const TopicMessage &) until the subscriber is destroyed. */
	template <class F>
	Result<Subscriber> subscribe(const std::string &pattern, F handler,
				     const weft_subscriber_opts *chosen = nullptr)
	{
		using Callback = detail::Callback<const TopicMessage &>;
		auto callback = std::make_shared<Callback>(Callback{state_.get(), {}});
		weft_subscriber_opts opts;

		if (int rc = open_topics(); rc < 0)
			return Error::last(rc);
		callback->set(std::move(handler));
		weft_subscriber_opts_init(&opts, sizeof opts);
		opts = chosen ? *chosen : opts;
		opts.on_message = [](const weft_topic_message *message, void *user) {
			(*static_cast<Callback *>(user))({*message});
		};
		opts.user = callback.get();
		auto made = detail::make<Subscriber, weft_subscriber_close>(state_, weft_subscriber_open,
									    state_->topics, pattern.c_str(), &opts);
		if (made)
			made->owned()->callback = callback;
		return made;
	}

      private:
	Node() = default;
	int open_topics()
	{
		return state_->topics ? 0 : weft_topics_open(get(), state_->worker, nullptr, &state_->topics);
	}
	std::shared_ptr<detail::NodeState> state_ = std::make_shared<detail::NodeState>();
};

/* A mapped blob, read in place. */
class Blob : public detail::Handle<const weft_blob>
{
      public:
	Bytes bytes() const
	{
		return detail::bytes(get()->data, get()->size_bytes);
	}
};

class Cache : public detail::Handle<weft_cache>
{
      public:
	static Result<Cache> open(Deadline deadline = {}, const weft_cache_opts *opts = nullptr)
	{
		return detail::make<Cache, weft_cache_close>({}, weft_cache_open, opts, deadline.ns);
	}
	Result<weft_blob_id> put(Bytes data, Deadline deadline = {}, const weft_cache_put_opts *opts = nullptr)
	{
		weft_blob_id id;

		if (int rc = weft_cache_put(get(), data.data(), data.size(), opts, deadline.ns, &id); rc < 0)
			return Error::last(rc);
		return id;
	}
	Result<Blob> map(const weft_blob_id &id, Deadline deadline = {})
	{
		return detail::make<Blob, weft_blob_release>(owned(), weft_cache_get, get(), &id, nullptr, deadline.ns);
	}
};

/* A message, request or reply of Simple. Destroying an unanswered request answers it with -WEFT_ECANCELED. */
class SimpleMessage : public detail::Handle<weft_simple_message>
{
      public:
	Bytes bytes() const
	{
		return {get()->data, get()->len_bytes};
	}
	const char *peer() const
	{
		return get()->peer;
	}
	bool is_request() const
	{
		return get()->is_request;
	}
	Deadline deadline() const
	{
		return Deadline::at(weft_simple_deadline(get()));
	}
	Result<> status() const
	{
		return detail::check(weft_simple_status(get()));
	}
	Result<> reply(Bytes data, Deadline deadline = {})
	{
		return detail::check(weft_simple_reply(get(), data.data(), data.size(), deadline.ns));
	}
	Result<> reply_error(int code)
	{
		return detail::check(weft_simple_reply_error(get(), code));
	}
};

/* The blocking calls of weft/simple.h. A peer is "NODE", "NODE/WORKER" or "@NAME". */
class Simple : public detail::Handle<weft_simple>
{
      public:
	/* An empty name stands for a unique one. */
	static Result<Simple> open(const std::string &name, const std::string &channel)
	{
		return detail::make<Simple, detail::close_or_print<weft_simple, weft_simple_close>>(
			{}, weft_simple_open, name.empty() ? nullptr : name.c_str(), channel.c_str());
	}
	Result<> register_name(const std::string &name, Deadline deadline = {})
	{
		return detail::check(weft_simple_register(get(), name.c_str(), deadline.ns));
	}
	Result<> send(const std::string &peer, Bytes data, Deadline deadline = {})
	{
		return detail::check(weft_simple_send(get(), peer.c_str(), data.data(), data.size(), deadline.ns));
	}
	Result<SimpleMessage> request(const std::string &peer, Bytes data, Deadline deadline = {})
	{
		return detail::make<SimpleMessage, weft_simple_free>({}, weft_simple_request, get(), peer.c_str(),
								     data.data(), data.size(), deadline.ns);
	}
	Result<SimpleMessage> receive(Deadline deadline = {})
	{
		return detail::make<SimpleMessage, weft_simple_free>(owned(), weft_simple_receive, get(), deadline.ns);
	}
	Result<> flush(Deadline deadline = {})
	{
		return detail::check(weft_simple_flush(get(), deadline.ns));
	}
	void shutdown()
	{
		weft_simple_shutdown(get());
	}
};

} // namespace weft

#endif
