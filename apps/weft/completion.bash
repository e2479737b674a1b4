# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Completes the `weft` command in bash: commands, options, tests of `weft perf`, and what an option takes. It asks the
# programs nothing, and needs nothing but bash. tests/apps/completion_test compares it with what --help says.

# Names of nodes that this user runs here, or whose sockets are in WEFT_RUNTIME_DIR.
_weft_nodes()
{
	local line
	if [ -n "${WEFT_RUNTIME_DIR:-}" ]; then
		for line in "$WEFT_RUNTIME_DIR"/*; do
			[ ! -S "$line" ] || echo "${line##*/}"
		done
	elif [ -r /proc/net/unix ]; then
		# From a copy: read seeks back after each line, and lands elsewhere if a socket has come or gone meanwhile.
		while read -r line; do
			case $line in *" @weft/$UID/"*) echo "${line##*/}" ;; esac
		done <<<"$(</proc/net/unix)"
	fi
}

# Pairs of different CPUs, each of the first few with each.
_weft_core_pairs()
{
	local a b last
	last=$(getconf _NPROCESSORS_ONLN 2>/dev/null || echo 1)
	((last <= 8)) || last=8
	echo none
	for ((a = 0; a < last; a++)); do
		for ((b = 0; b < last; b++)); do
			((a == b)) || echo "$a,$b"
		done
	done
}

# The commands of a command that has some. Elsewhere such a one is called COMMAND-VERB.
_weft_verbs()
{
	case $1 in
	config) echo "get ls namespaces set cas delete txn rollout tune watch history import export validate schema compact limits leases revoke show" ;;
	cache) echo "put get run ls stat rm pin copies name watch broadcast stage serve" ;;
	registry) echo "ls lookup wait watch register drain" ;;
	state) echo "get set add incr rm watch" ;;
	events) echo "emit tail query chain" ;;
	service) echo "apply ls scale restart logs rm supervise" ;;
	token) echo "create ls revoke" ;;
	upgrade) echo "status finish" ;;
	access) echo "apply show check remove" ;;
	pki) echo "key init issue revoke" ;;
	nic) echo "ls setup" ;;
	topics) echo "ls record recordings groups" ;;
	work) echo "submit serve status requeue rm" ;;
	overlay) echo "status switch graph" ;;
	raft) echo "status transfer add remove snapshot inspect recover" ;;
	*) return 1 ;;
	esac
}

_weft_config_options()
{
	case $1 in
	get) echo "--read= --at= --raw" ;;
	ls | export) echo "--read= --at=" ;;
	set) echo "--string --bytes --file= --ttl= --dry-run --force" ;;
	cas) echo "--revision= --string --bytes --file= --ttl= --dry-run --force" ;;
	delete) echo "--revision= --recursive --dry-run --force" ;;
	rollout) echo "--string --minimize= --maximize= --steps= --hold= --tolerance= --detach" ;;
	tune) echo "--minimize= --maximize= --steps= --hold= --tolerance= --trials= --detach" ;;
	txn) echo "--dry-run --force" ;;
	watch) echo "--from= --count=" ;;
	history) echo "--read= --from=" ;;
	import) echo "--under= --prune --batch --schema= --dry-run --force" ;;
	namespaces) echo "--read=" ;;
	validate) echo "--schema=" ;;
	schema) echo "--read= --remove --history --dry-run" ;;
	limits) echo "--quota= --keep=" ;;
	leases | revoke) echo "--user=" ;;
	esac
	[[ $1 == compact || $1 == limits || $1 == leases || $1 == revoke || $1 == namespaces ]] || echo "--namespace="
	echo "--cluster= --member= --timeout= --json --help"
}

_weft_cache_options()
{
	case $1 in
	put) echo "--name= --if-version= --shared --pin --numa= --copies= --wait --follow-links --expand --keep-holes" ;;
	get) echo "--output= --file= --local" ;;
	run) echo "--local --copy --no-copy" ;;
	stage) echo "--follow-links --keep-holes --port=" ;;
	ls) echo "--names --pins" ;;
	rm) echo "--if-version= --everywhere" ;;
	name) echo "--if-version=" ;;
	pin) echo "--undo --memory --copies= --wait" ;;
	watch) echo "--count=" ;;
	broadcast) echo "--to= --pin" ;;
	serve) echo "--budget= --share= --dir= --dir-budget=" ;;
	esac
	[[ $1 == serve ]] || echo "--timeout="
	echo "--cluster= --member= --json --help"
}

_weft_registry_options()
{
	case $1 in
	ls) echo "--capabilities= --tags= --available --stale --count" ;;
	lookup) echo "--capabilities= --tags= --all --stale --pick=" ;;
	wait) echo "--capabilities= --tags= --all --stale" ;;
	watch) echo "--events=" ;;
	register) echo "--capabilities= --tags= --unique --standby --doubt= --endpoint= --peer= --addresses= --weight= --probe= --probe-interval=" ;;
	drain) echo "--token= --undo" ;;
	esac
}

_weft_options()
{
	case $1 in
	*-watch | events-query | events-tail | cache-name | config-ls | config-history | registry-ls | state-get | sub | top) echo --follow ;;&
	*-watch | config-history | events-tail | service-logs | members | ping | sub | top) echo --duration= ;;&
	config-history | service-logs | trace) echo --since= ;;&
	events-query | events-tail | service-logs | errors | trace) echo --local --all-hosts ;;
	cache-get | cache-run | top) echo --all-hosts ;;
	stats) echo --local ;;
	esac
	case $1 in
	registry-*) echo "$(_weft_registry_options "${1#*-}") --cluster= --member= --timeout= --json --help" ;;
	info) echo "--json --live --workers= --cores= --synthetic= --xml= --driver= --to= --security= --key-file= --tls-dir= --root= --help" ;;
	doctor) echo "--json --workers= --cores= --synthetic= --xml= --driver= --to= --security= --key-file= --tls-dir= --root= --help" ;;
	send) echo "--wait --timeout= --driver= --to= --security= --key-file= --tls-dir= --help" ;;
	config-show) echo "--config= --origin --json --help" ;;
	cache-*) _weft_cache_options "${1#cache-}" ;;
	config-*) _weft_config_options "${1#config-}" ;;
	share) echo "--name= --security= --key-file= --tls-dir= --cores= --spin --help" ;;
	up) echo "--members= --data-dir= --cluster= --json --help" ;;
	pub) echo "--subscribers= --whole --block-limit= --history= --producer= --first-sequence= --cluster= --member= --timeout= --json --help" ;;
	topics-ls) echo "--local --cluster= --member= --timeout= --json --help" ;;
	topics-record) echo "--dir= --max-size= --max-age= --name= --copies= --cluster= --member= --json --help" ;;
	topics-groups-*) echo "--cluster= --member= --timeout= --json --help" ;;
	topics-recordings | topics-groups) echo "--help" ;;
	topics-recordings-ls | topics-recordings-end | topics-recordings-forget) echo "--cluster= --member= --timeout= --json --help" ;;
	topics-recordings-set) echo "--copies= --cluster= --member= --timeout= --json --help" ;;
	sub) echo "--count= --policy= --depth= --history= --sync --from= --cursor= --recorder= --recording= --until-caught-up --group= --partitions= --session-timeout= --raw --verbose --cluster= --member= --timeout= --json --help" ;;
	selftest) echo "--listen= --to= --output= --max-size= --duration= --security= --key-file= --tls-dir= --json --help" ;;
	recv) echo "--driver= --listen= --security= --key-file= --tls-dir= --help" ;;
	perf) echo "--size= --window= --count= --duration= --interval= --rate= --workers= --streams= --pattern= --processes= --repeat= --min-rate= --max-latency= --max-loss= --csv --output= --cores= --no-touch --spin --driver= --to= --peers= --listen= --security= --key-file= --tls-dir= --json --help" ;;
	stats) echo "--all-hosts --by= --prometheus --list --cluster= --member= --timeout= --json --help" ;;
	trace) echo "--cluster= --member= --timeout= --json --help" ;;
	errors) echo "--since= --cluster= --member= --timeout= --json --help" ;;
	advise) echo "--all --since= --cluster= --member= --timeout= --json --help" ;;
	top) echo "--local --show-internal --interval= --count= --cluster= --member= --timeout= --json --help" ;;
	members) echo "--follow --watch --cluster= --member= --timeout= --json --help" ;;
	analyze) echo "--horizon= --limit= --threshold= --output= --json --samples --column= --time-column= --separator= --decimal= --date-order= --time-unit= --average-duplicates --help" ;;
	ping) echo "--count= --interval= --cluster= --member= --timeout= --json --help" ;;
	mpi-env) echo "--mpi= --pml= --provider --trusted-fabric --network= --iface= --security= --key-file= --tls-dir= --rma --stats --mpirun --json --help" ;;
	overlay-switch) echo "--force --cluster= --member= --timeout= --json --help" ;;
	overlay-graph) echo "--dot --cluster= --member= --timeout= --json --help" ;;
	status | overlay-status | raft-status | raft-transfer | raft-remove | raft-snapshot) echo "--cluster= --member= --timeout= --json --help" ;;
	state-get) echo "--rule= --cluster= --member= --timeout= --json --help" ;;
	state-watch) echo "--rule= --count= --cluster= --member= --timeout= --json --help" ;;
	state-incr) echo "--by= --cluster= --member= --timeout= --json --help" ;;
	state-set | state-add | state-rm) echo "--cluster= --member= --timeout= --json --help" ;;
	events-emit) echo "--correlation= --parent= --lines --cluster= --member= --timeout= --json --help" ;;
	events-tail) echo "--correlation= --host= --since= --from-start --cursor= --count= --cluster= --member= --timeout= --json --help" ;;
	events-query) echo "--correlation= --host= --since= --until= --limit= --cluster= --member= --timeout= --json --help" ;;
	events-chain) echo "--cluster= --member= --timeout= --json --help" ;;
	raft-add) echo "--role= --cluster= --member= --timeout= --json --help" ;;
	sim) echo "--hosts= --seed= --topology= --to= --percent= --partitions= --duration= --rate= --latency= --probe-interval= --output= --json --help" ;;
	service-apply) echo "--check --cluster= --member= --timeout= --json --help" ;;
	service-logs) echo "--follow --cluster= --member= --timeout= --json --help" ;;
	service-*) echo "--cluster= --member= --timeout= --json --help" ;;
	init) echo "--name= --nic= --address= --dedicate-cores --port= --cluster= --ttl= --dir= --timeout= --json --help" ;;
	join) echo "--token-file= --server= --name= --nic= --address= --dedicate-cores --port= --dir= --timeout= --json --help" ;;
	leave) echo "--force --dir= --timeout= --json --help" ;;
	token-create) echo "--ttl= --dir= --timeout= --json --help" ;;
	token-ls | token-revoke) echo "--dir= --timeout= --json --help" ;;
	repair) echo "--dry-run --nic= --address= --server= --discard-log --recover --data-dir= --dir= --timeout= --json --help" ;;
	access-apply | upgrade-finish) echo "--force --cluster= --member= --timeout= --json --help" ;;
	access-check) echo "--user= --host= --file= --cluster= --member= --timeout= --json --help" ;;
	access-* | upgrade-status) echo "--cluster= --member= --timeout= --json --help" ;;
	pki-key) echo "--application= --help" ;;
	pki-init) echo "--days= --help" ;;
	pki-issue) echo "--member --ca= --output= --days= --help" ;;
	pki-revoke) echo "--ca= --help" ;;
	nic-ls) echo "--json --root= --help" ;;
	nic-setup) echo "--user= --address= --huge-pages= --no-unit --dry-run --undo --json --root= --help" ;;
	work-submit) echo "--lines --fast --capabilities= --input= --locality-wait= --attempts= --retry-delay= --task-timeout= --capacity= --cluster= --member= --timeout= --json --help" ;;
	work-serve) echo "--slots= --capabilities= --lease= --cluster= --member= --timeout= --json --help" ;;
	work-status | work-requeue | work-rm) echo "--cluster= --member= --timeout= --json --help" ;;
	lock) echo "--permits= --no-wait --doubt= --cluster= --member= --timeout= --json --help" ;;
	elect) echo "--prefer-zone= --endpoint= --doubt= --cluster= --member= --timeout= --json --help" ;;
	barrier) echo "--count= --cluster= --member= --timeout= --json --help" ;;
	run) echo "--ranks= --bind= --grace= --no-label --verbose --help" ;;
	backup) echo "--output= --stale --cluster= --member= --timeout= --json --help" ;;
	restore) echo "--data-dir= --name= --cluster= --min-revision= --verify --json --help" ;;
	raft-inspect) echo "--json --help" ;;
	raft-recover) echo "--yes --json --help" ;;
	*) echo "--help --version" ;;
	esac
}

_weft_files()
{
	mapfile -t COMPREPLY < <(compgen "$1" -- "$2")
	compopt -o filenames 2>/dev/null || true # not where a test calls
}

# Words that may stand for the value of an option; files and directories are COMPREPLY's own.
_weft_value()
{
	local command=$1 option=$2 word=$3
	case $command$option in
	perf--size | perf-s) words="8 64 512 4096 65536 1048576 67108864" ;;
	pki-issue--output | pki-issue-o) _weft_files -d "$word" ;;
	*--output | *--report | *--svg | analyze-o | backup-o | cache-get-o | perf-o | selftest-o | sim-o) _weft_files -f "$word" ;;
	selftest--max-size | selftest-m) words="64K 1M 16M" ;;
	selftest--duration | selftest-d) words="100ms 1s 10s" ;;
	perf--window | perf-w) words="1 4 16 32 64" ;;
	perf--count | perf-n) words="1 2 4 8 16 32" ;;
	perf--duration | perf-d | perf--interval | perf-i) words="0.1 1 2 10" ;;
	perf--pattern) words="one-way both incast all-to-all" ;;
	perf--rate | perf-r) words="10k 100k 1M 10k..10M" ;;
	perf--workers | perf--streams | perf--processes | perf--repeat) words="2 4 8" ;;
	perf--cores | perf-c) words=$(_weft_core_pairs) ;;
	info--workers | info-w | doctor--workers | doctor-w) words="1 2 4 8" ;;
	info--cores | info-c | doctor--cores | doctor-c | share--cores | share-c) words="0 0-1 package:0 core:0 numa:0" ;;
	sim--topology | sim-t | sim--to) words="mesh hyparview client-server: static:" ;;
	state-*--rule | state-*-r) words="latest all min max" ;;
	state-*--count | state-*--by | state-*-[nb]) ;;
	events-tail--cursor | sub--cursor) _weft_files -f "$word" ;;
	events-*--since | events-*--until) words="1m 10m 1h" ;;
	events-*--host) words=$(_weft_nodes) ;;
	events-*--correlation | events-*--parent | events-*--limit | events-*--count | events-*-[cpn]) ;;
	init--dir | join--dir | leave--dir | repair--dir | repair--data-dir | token-*--dir) _weft_files -d "$word" ;;
	init--name | join--name) words=$HOSTNAME ;;
	init--nic | join--nic) words=$(ls /sys/class/net) ;;
	init--ttl | token-create--ttl) words="10m 1h 24h" ;;
	init--address | init--port | join--address | join--port | join--server) ;;
	join--token-file) _weft_files -f "$word" ;;
	access-check--file | access-check-f) _weft_files -f "$word" ;;
	access-check--user | access-check-u) words=$(compgen -u) ;;
	access-check--host) words=$(_weft_nodes) ;;
	pki-key--application) _weft_files -f "$word" ;;
	pki-*--ca | pki-issue--out) _weft_files -d "$word" ;;
	pki-*--days) words="30 90 365 3650" ;;
	nic-*--root | nic-*-r) _weft_files -d "$word" ;;
	nic-setup--user | nic-setup-u) words=$(compgen -u) ;;
	nic-setup--huge-pages) words="128 512 1024" ;;
	nic-setup--address | nic-setup-a) ;;
	work-*--locality-wait | work-*--retry-delay | work-*--task-timeout | work-*--lease) words="100ms 1s 10s 1m" ;;
	work-*--capa* | work-*--input | work-*--attempts | work-*--slots) ;;
	pki-issue--member) return 1 ;; # takes no value here
	run--bind | run-b) words="core cpu numa none" ;;
	run--ranks | run-n) words="2 4 8" ;;
	run--grace | run-g) words="1s 5s 1m" ;;
	sim--[hsprdl]*) ;; # numbers
	cache-pin--copies | cache-put--copies) words="all 2 3 0" ;;
	cache-serve--dir) _weft_files -d "$word" ;;
	cache-put--numa) words="0 interleave" ;;
	cache-broadcast--to) words=$(_weft_nodes) ;;
	cache-serve--budget | cache-serve--dir-budget | cache-serve--share) words="256M 1G 16G" ;;
	up--members | up-m) words="1 3 5 7" ;;
	mpi-env--mpi) words="openmpi mpich" ;;
	mpi-env--pml) words="ob1 cm" ;;
	mpi-env--network) words="auto udp verbs ud dpdk member shm" ;;
	mpi-env--iface) words=$(ls /sys/class/net) ;;
	*--since | errors-s | advise-s) words="10m 1h 24h" ;;
	analyze--horizon) words="1h 6h 24h" ;;
	analyze--separator) words="comma semicolon tab pipe space" ;;
	analyze--decimal) words="point comma" ;;
	analyze--date-order) words="dmy mdy ymd" ;;
	analyze--time-unit) words="s ms us ns excel" ;;
	ping--count | ping-c) words="1 3 10" ;;
	ping--interval | ping-i) words="10ms 100ms 1s" ;;
	restore--name | restore-n) words=$HOSTNAME ;;
	up--data-dir | up-d | restore--data-dir | restore-d) _weft_files -d "$word" ;;
	info--xml | info-x | doctor--xml | doctor-x) _weft_files -f "$word" ;;
	config-*--file | config-*-f | config-*--schema | config-*-S | config-show--config | config-show-c) _weft_files -f "$word" ;;
	config-*--read | config-*-R) words="linearizable local stale" ;;
	info--root | info-r | doctor--root | doctor-r) _weft_files -d "$word" ;;
	*--driver | info-D | doctor-D | perf-D | send-D | recv-D) words="shm udp dpdk verbs ud" ;;
	*--to | send-t | info-t | doctor-t | perf-t | perf--peers | *--listen | recv-l | perf-l) words="udp: dpdk: verbs: ud: member:" ;;
	sub--from) words="start last 10m 1h" ;;
	topics-record--dir | topics-record-d) _weft_files -d "$word" ;;
	sub--policy | sub-p) words="block drop-oldest latest" ;;
	*--key-file) _weft_files -f "$word" ;;
	*--tls-dir) _weft_files -d "$word" ;;
	*--security | send-s | recv-s | selftest-s | share-s) words="key tls none" ;;
	raft-add--role | raft-add-r) words="auto voter learner client" ;;
	registry-*--pick | registry-lookup-p) words="oldest weighted least-loaded nearest" ;;
	registry-*--doubt | registry-*--probe-interval) words="500ms 1s 2s" ;;
	*--member) words=$(_weft_nodes) ;;
	*--timeout | *--duration) words="500ms 5s 1m" ;;
	*--cluster) words=${WEFT_CLUSTER:-weft} ;;
	info--synthetic | info-s | doctor--synthetic | doctor-s) ;; # text
	*) return 1 ;;
	esac
}

_weft()
{
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} command=${COMP_WORDS[1]:-} words=
	COMPREPLY=()
	if ((COMP_CWORD == 1)); then
		mapfile -t COMPREPLY < <(compgen -W "info doctor nic selftest send recv pub sub topics share run mpi-env perf up status top advise stats members overlay ping trace errors analyze cache work config registry service lock elect barrier state events raft backup restore sim access pki init join leave token repair upgrade help --help --version" -- "$word")
		return
	fi
	if words=$(_weft_verbs "$command"); then
		if ((COMP_CWORD == 2)); then
			mapfile -t COMPREPLY < <(compgen -W "$words --help" -- "$word")
			return
		fi
		command+=-${COMP_WORDS[2]} words=
		[[ $command != topics-recordings && $command != topics-groups ]] || ((COMP_CWORD == 3)) || command+=-${COMP_WORDS[3]}
	fi
	# Bash breaks words at "=": --size=64 comes as three.
	if [ "$word" = = ]; then
		word=
	elif [ "$before" = = ]; then
		before=${COMP_WORDS[COMP_CWORD - 2]}
	fi
	if ! _weft_value "$command" "$before" "$word"; then
		case $command,$word in
		*,-*) words=$(_weft_options "$command") ;;
		perf,*)
			if [ "${COMP_WORDS[2]}" = diff ] && ((COMP_CWORD > 2)); then
				_weft_files -f "$word"
			else
				words="lat rate bw rpc loan fanout wake idle open mix pairs death soak move job topic cache cluster serve diff"
			fi
			;;
		cache-put,* | cache-stage,* | config-import,* | config-validate,* | config-schema,* | config-txn,*) _weft_files -f "$word" ;;
		topics-groups,*) words="ls show reset skip delete" ;;
		topics-recordings,*) words="ls set end forget" ;;
		sim,*) words="join failure partition churn switch" ;;
		overlay-switch,*) words="mesh hyparview client-server: static:" ;;
		send,* | ping,*) words=$(_weft_nodes) ;;
		run,* | analyze,*) _weft_files -f "$word" ;;
		service-apply,* | service-supervise,*) _weft_files -f "$word" ;;
		access-apply,*) _weft_files -f "$word" ;;
		access-check,*) words="read write" ;;
		share,*) words="udp: dpdk:" ;;
		nic-setup,*) words=$(ls /sys/class/net 2>/dev/null) ;;
		pki-revoke,* | backup,* | restore,*) _weft_files -f "$word" ;;
		pki-init,* | raft-inspect,* | raft-recover,*) _weft_files -d "$word" ;;
		esac
	fi
	[ -z "$words" ] || mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
	case ${COMPREPLY[*]} in *=) compopt -o nospace 2>/dev/null ;; esac
}
complete -F _weft weft
