# SPDX-License-Identifier: Apache-2.0
# Sourced by tests/run: which tests run in which build. CONTRIBUTING.md explains the labels.
# shellcheck shell=bash disable=SC2034 # the variables are for tests/run

# Most tests spend their time waiting, so more of them run at once than there are cores.
cores=-j$(nproc)
more=-j$((2 * $(nproc)))
ci_labels='ci|consumer|fuzz|guest|lint|simulation'
nic_tests='igb_cluster|nic_setup_and_drivers'
server_tests='guest_downloads|test_server_defaults_full'
# These are the slowest with the sanitizer, so --ci runs them without it.
slow_with_asan='(budget|cache_durability|cache_scheduler|crdt_access|keepalive|link_state|many_peers|member|mesh|mirror_search'
slow_with_asan+='|move|nic_faults|no_memory|overload|receipts|recount|registry_failover|required|runner|service|stalls|stopped'
slow_with_asan+='|striping|supervisor|topic_timers|tree)_ut|path_conformance_udp'
slow_with_tsan='(bridge|cache_durability|cache_tiers|striping_threads)_ut|path_conformance_udp'

# A phase is a preset, what to build there (- for nothing), and the arguments of ctest.
declare -A phases=(
	[release]="release user_tests $more -LE ^(full|$ci_labels)$"
	[release-ci]="release integration_tests $more -L ^($ci_labels)$ -LE ^(full|fuzz)$"
	[asan]="asan unit_tests $more -L ^(unit|fuzz)$ -LE ^full$ -E ^($slow_with_asan)$"
	[asan-slow]="asan unit_tests $more -R ^($slow_with_asan)$"
	[tsan]="tsan threaded_tests $more -L ^threaded$ -E ^($slow_with_tsan)$"
	[tsan-slow]="tsan threaded_tests $more -R ^($slow_with_tsan)$"
	[lint]="release integration_tests $cores -L ^lint$"
	[lint-full]="release product $cores -L ^lint$ -L ^full$"
	[guest]="release user_tests $cores -L ^guest$ -E ^($nic_tests|$server_tests)$"
	[nics]="release product $cores -L ^guest$ -R ^($nic_tests)$"
	[servers]="release product $cores -L ^guest$ -R ^($server_tests)$"
	[release-fuzz]="release all $more -L ^fuzz$"
	[asan-apps]="asan integration_tests $more -LE ^(unit|fuzz|once)$"
	[tsan-rest]="tsan unit_tests $more -LE ^(threaded|once|sequential|apps)$"
	[clang-tests]="clang all $more -LE ^(once|apps)$"
	[fuzz]="fuzz fuzzers $cores -L ^fuzz$"
	[quick]="release all $more -LE ^(full|guest|consumer)$"
)

# The other tests labelled full, by name. The phase fabric takes those that match no pattern, so that none is left out.
declare -A topics=(
	[store]='test_(access|backup|config|coord|credentials|discovery|enroll|founder|grants|lock|member|mirrors|names|revoc|security)'
	[services]='test_(adaptive|guards|healing|monitoring|otlp|overlay|problems|rollout|roster|services|supervision|tracing|work)'
	[data]='test_(cache|events|inference|recordings|replay|topics)|install_conda'
	[faults]='test_(faults|health|outages|random_operator|repair|repair_advice|restarts)'
	[scale]='test_(many_ranks|scale)'
	[jobs]='test_(job|libfabric|mpi|slurm)|install_mpi'
	[bindings]='erlang|foundation|test_(arrays|erlang|foundation|python|pytorch)|install_pytorch'
	[benchmarks]='test_benchmarks'
	[upgrade]='test_released'
	[builds]='test_build_types|aarch64|oldest_libraries'
	[coverage]='coverage'
	[packages]='debs|test_deployment'
	[distributions]='quickstart_(bookworm|trixie)|open_mpi_5'
)
# The tests of these topics compile weft themselves.
declare -A target_of=([builds]=- [coverage]=- [packages]=- [distributions]=-)
full="$cores -L ^full$ -LE ^(guest|lint|virtual)$"
for topic in "${!topics[@]}"; do
	phases[$topic]="release ${target_of[$topic]:-integration_tests} $full -R ^(${topics[$topic]})"
done
phases[fabric]="release all $full -E ^($(IFS='|' && echo "${topics[*]}"))"

# The tests under virtual time. The phase virtual takes those that have no part of their own.
virtual="release integration_tests -L ^virtual$"
for topic in applications faults operator scale; do
	phases[virtual-$topic]="$virtual -R $topic"
done
phases[virtual]="$virtual -E applications|faults|operator|scale"

# A part of --full is one phase with the same name, unless it is listed here.
declare -A phases_of=(
	[checks]="release-ci asan asan-slow tsan tsan-slow"
	[lint]=lint-full
	[fabric]="fabric release-fuzz"
	[asan]=asan-apps
	[tsan]=tsan-rest
	[clang]=clang-tests
)
parts=(release checks lint fabric store services data faults scale jobs bindings upgrade guest nics servers builds
	benchmarks packages distributions asan tsan clang fuzz coverage
	virtual virtual-applications virtual-faults virtual-operator virtual-scale)
