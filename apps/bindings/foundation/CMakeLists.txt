# SPDX-License-Identifier: Apache-2.0
# Mix builds the Elixir code for whoever depends on the package. CMake builds only what the cluster-wide calls need.
add_subdirectory(c_src)
