# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE authorize.c backup.c raft.c)
target_sources(weft_core_services PRIVATE folder.c import.c namespaces.c)
target_sources(weft_core_services PRIVATE calls.c control.c errors.c line.c requests.c scan.c search.c session.c turn.c
               views.c watch.c config_change.c config_get.c config_keeper.c config_range.c staged.c)
target_sources(weft_core_services PRIVATE host.c network.c registration.c registration_step.c registry_change.c registry_find.c
               registry_shutdown.c registry_watch.c route.c route_connect.c route_fallback.c route_guard.c route_targets.c route_workers.c)
target_sources(weft_core_services PRIVATE daemon_client.c members.c members_request.c)
target_sources(weft_core_services PRIVATE simple.c simple_receive.c simple_send.c)
