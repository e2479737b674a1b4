# SPDX-License-Identifier: Apache-2.0
# Sourced by quickstart and tests/run: installs what it may, and builds what the installed packages allow.
# shellcheck shell=bash disable=SC2034,SC2154 # the variables are quickstart's

suggest_conda()
{
	echo "Without root, conda can provide the tools and libraries (see docs/operate/platforms.md):"
	echo "    conda env create -f apps/packaging/environment.yml && conda activate weft"
}

has_compiler()
{
	local compiler
	read -ra compiler <<<"${CC:-$(command -v cc || echo gcc)}"
	printf '#if __GNUC__ < 16 && __clang_major__ < 22\n#error\n#endif\n' | "${compiler[@]}" -E - >/dev/null 2>&1
}

require_build_tools()
{
	local missing=()
	has_compiler || missing+=("GCC 16 or Clang 22")
	command -v ninja >/dev/null || command -v make >/dev/null || missing+=("ninja or make")
	{ echo "cmake version 4.4" && { cmake --version 2>/dev/null || echo; } | sed -n 1p; } | sort -VC || missing+=("CMake 4.4")
	pkg-config --atleast-version=2.4 hwloc 2>/dev/null || missing+=("pkg-config and hwloc 2.4")
	((${#missing[@]})) || return 0
	printf '%s\n' "${missing[@]/#/$0: nothing can be built without }" >&2
	if [[ ${missing[*]} == *GCC* || ${missing[*]} == *CMake* ]]; then
		echo "If your distribution has older versions, this installs GCC 16 and CMake 4.4 with micromamba or conda:"
		echo "    apps/packaging/install-toolchain ~/toolchain && export PATH=~/toolchain/bin:\$PATH"
	fi >&2
	suggest_conda >&2
	exit 1
}

prepare()
{
	local options target=all
	! $built || return 0
	headline "weft: preparing"
	if [ -e "${CONDA_PREFIX:-/nonexistent}/bin/protoc-gen-c" ] && [ -n "${CMAKE_ARGS:-}" ]; then
		echo "using the conda environment $CONDA_PREFIX"
		build=build/conda # CMake cannot change an existing build's compiler
	elif ! .ci/install-packages build; then
		echo "going on with the packages that are installed"
	fi
	require_build_tools
	read -ra options <<<"${CMAKE_ARGS:-}"
	command -v ninja >/dev/null || { build+=-make && options+=(-G "Unix Makefiles"); }
	weft=$build/apps/weft/weft
	mkdir -p "$build"
	echo "building in $build, which takes a few minutes the first time: $build/build.log"
	# A build with tests stays one; a fresh one needs no test packages, and tests/run can reuse its objects.
	[ -e "$build/build.ninja" ] || options+=(-DBUILD_TESTING=OFF -DWEFT_FAT_LTO=ON -DWEFT_CONTROL_PLANE=AUTO)
	# Every time, to find packages that were installed since.
	quietly "$build/configure.log" cmake --preset release -B "$build" "${options[@]}"
	sed -n '/^-- perf:/d; /^-- .*install[: ]/s/^-- //p' "$build/configure.log"
	# The target exists only if the commands can be built.
	$tour || ! grep -qs '/quickstart\.dir$' "$build/CMakeFiles/TargetDirectories.txt" || target=quickstart
	quietly "$build/build.log" cmake --build "$build" --target $target --parallel "${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}"
	echo "built $build"
	! [ -x "$weft" ] || return 0
	echo "$build/libweft.so is ready to use. The commands and the demo need the packages named above."
	suggest_conda
	exit 0
}
