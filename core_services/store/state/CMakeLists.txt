# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE answers.c builtin.c command.c filtered.c foresee.c history.c jump.c lease.c load.c owner.c plain_put.c
               save.c service.c session.c state.c store.c table.c)
