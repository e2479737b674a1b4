/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A c10d::Backend that forwards to a ProcessGroupWeft, since Python cannot derive from that class. See _extension.py.
 */
#include <pybind11/chrono.h>
#include <pybind11/stl.h>
#include <torch/csrc/distributed/c10d/Backend.hpp>
#include <torch/csrc/jit/python/pybind_utils.h>

namespace
{
using namespace c10d;
using Tensors = std::vector<at::Tensor>;
using Lists = std::vector<Tensors>;
using Sizes = std::vector<int64_t>;
using WorkPointer = c10::intrusive_ptr<Work>;

/* A Python object that any thread may call or release. */
class Target
{
      public:
	explicit Target(py::object object) : object(object.release())
	{
	}

	Target(const Target &) = delete;

	~Target()
	{
		if (!Py_IsInitialized())
			return;
		py::gil_scoped_acquire gil;
		object.dec_ref();
	}

	template <typename Result, typename... Arguments> Result call(const char *name, Arguments... arguments) const
	{
		py::gil_scoped_acquire gil;

		return object.attr(name)(std::move(arguments)...).template cast<Result>();
	}

      private:
	py::handle object;
};

class WorkWeft : public Work
{
      public:
	explicit WorkWeft(py::object work) : work(std::move(work))
	{
	}

	bool isCompleted() override
	{
		return work.call<bool>("is_completed");
	}

	bool isSuccess() const override
	{
		return work.call<bool>("is_success");
	}

	int sourceRank() const override
	{
		return work.call<int>("source_rank");
	}

	Tensors result() override
	{
		return work.call<Tensors>("result");
	}

	bool wait(std::chrono::milliseconds timeout) override
	{
		return work.call<bool>("wait", timeout);
	}

	c10::intrusive_ptr<c10::ivalue::Future> getFuture() override
	{
		return work.call<std::shared_ptr<torch::jit::PythonFutureWrapper>>("get_future")->fut;
	}

      private:
	Target work;
};

/* Overrides a method with two or three parameters by the group's method of the same name. */
#define FORWARD_2(name, A, B)               \
	WorkPointer name(A a, B b) override \
	{                                   \
		return start(#name, a, b);  \
	}
#define FORWARD_3(name, A, B, C)                 \
	WorkPointer name(A a, B b, C c) override \
	{                                        \
		return start(#name, a, b, c);    \
	}

class BackendWeft : public Backend
{
      public:
	BackendWeft(py::object group, int rank, int size) : Backend(rank, size), group(std::move(group))
	{
	}

	const std::string getBackendName() const override
	{
		return "weft";
	}

	FORWARD_2(broadcast, Tensors &, const BroadcastOptions &)
	FORWARD_2(allreduce, Tensors &, const AllreduceOptions &)
	FORWARD_2(allreduce_coalesced, Tensors &, const AllreduceCoalescedOptions &)
	FORWARD_2(reduce, Tensors &, const ReduceOptions &)
	FORWARD_3(allgather, Lists &, Tensors &, const AllgatherOptions &)
	FORWARD_3(_allgather_base, at::Tensor &, at::Tensor &, const AllgatherOptions &)
	FORWARD_3(allgather_coalesced, Lists &, Tensors &, const AllgatherOptions &)
	FORWARD_3(allgather_into_tensor_coalesced, Tensors &, Tensors &, const AllgatherOptions &)
	FORWARD_3(gather, Lists &, Tensors &, const GatherOptions &)
	FORWARD_3(scatter, Tensors &, Lists &, const ScatterOptions &)
	FORWARD_3(reduce_scatter, Tensors &, Lists &, const ReduceScatterOptions &)
	FORWARD_3(_reduce_scatter_base, at::Tensor &, at::Tensor &, const ReduceScatterOptions &)
	FORWARD_3(reduce_scatter_tensor_coalesced, Tensors &, Tensors &, const ReduceScatterOptions &)
	FORWARD_3(alltoall, Tensors &, Tensors &, const AllToAllOptions &)
	FORWARD_3(send, Tensors &, int, int)
	FORWARD_3(recv, Tensors &, int, int)

	WorkPointer allreduce_sparse(Tensors &tensors, const AllreduceOptions &opts) override
	{
		return allreduce(tensors, opts);
	}

	WorkPointer alltoall_base(at::Tensor &output, at::Tensor &input, Sizes &output_sizes, Sizes &input_sizes,
				  const AllToAllOptions &opts) override
	{
		return start("alltoall_base", output, input, output_sizes, input_sizes, opts);
	}

	WorkPointer recvAnysource(Tensors &tensors, int tag) override
	{
		return start("recv_anysource", tensors, tag);
	}

	WorkPointer barrier(const BarrierOptions &opts) override
	{
		return start("barrier", opts);
	}

	/* Without `override`, because PyTorch 2.7 lacks it. */
	virtual void setTimeout(std::chrono::milliseconds timeout)
	{
		group.call<void>("set_timeout", timeout);
	}

	void abort() override
	{
		group.call<void>("abort");
	}

	void shutdown() override
	{
		group.call<void>("shutdown");
	}

      private:
	template <typename... Arguments> WorkPointer start(const char *name, const Arguments &...arguments)
	{
		py::gil_scoped_acquire gil;

		return c10::make_intrusive<WorkWeft>(group.call<py::object>(name, arguments...));
	}

	Target group;
};
} // namespace

PYBIND11_MODULE(weft_torch_backend, module)
{
	/* conda may install another pybind11 than PyTorch's, and then the two do not share their types. */
	if (!py::detail::get_type_info(typeid(Backend)))
		throw py::import_error("the installed pybind11 is not the version that PyTorch was built with");
	module.def("wrap", [](py::object group, int rank, int size) -> c10::intrusive_ptr<Backend> {
		return c10::make_intrusive<BackendWeft>(std::move(group), rank, size);
	});
}
