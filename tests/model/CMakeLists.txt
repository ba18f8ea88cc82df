# The publication protocol of lib/core/ring and the lease rules of lib/components/ownership, checked exhaustively by spin. Each holds as a
# whole, and fails if any one rule is removed.

if(LIFERING_SANITIZE)
  return()
endif()

# lifering_model_test(<name> holds|fails [-D<NAME>...]), of the file that `model` names
function(lifering_model_test name expected)
  lifering_add_test(model.${name}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/check.sh ${CMAKE_CURRENT_SOURCE_DIR}/${model} ${expected} ${ARGN}
    LABELS release PROPERTIES SKIP_RETURN_CODE 77)
endfunction()

set(model publication.pml)
lifering_model_test(publication holds)
lifering_model_test(publication_of_three_states holds -DPUBLICATIONS=3 -DTAKES=1)
lifering_model_test(publication_without_membarrier holds -DFULL_FENCE)
lifering_model_test(needs_reader_fence fails -DNO_READER_FENCE)
lifering_model_test(needs_writer_fence fails -DNO_WRITER_FENCE)
lifering_model_test(needs_membarrier fails -DNO_MEMBARRIER)
lifering_model_test(needs_second_load fails -DNO_REREAD)
lifering_model_test(needs_scan fails -DNO_SCAN)
lifering_model_test(needs_release fails -DNO_RELEASE)
lifering_model_test(needs_full_reader_fence fails -DFULL_FENCE -DNO_READER_FENCE)
lifering_model_test(needs_full_writer_fence fails -DFULL_FENCE -DNO_WRITER_FENCE)

set(model leases.pml)
lifering_model_test(leases holds)
lifering_model_test(leases_with_a_wipe holds -DWIPE)
lifering_model_test(lease_must_start_when_the_write_is_sent fails -DFROM_RESPONSE)
lifering_model_test(write_must_cover_the_lease fails -DSHORTER_WRITE)
lifering_model_test(acquire_needs_an_acknowledged_write fails -DUNACKED_WRITE)
lifering_model_test(acquire_needs_a_later_list fails -DLIST_FIRST)
lifering_model_test(acquire_needs_a_new_term fails -DOLD_TERM)
lifering_model_test(revocation_needs_the_others_lease fails -DOWN_LEASE)
lifering_model_test(revocation_needs_the_version fails -DBLIND_ERASE)
lifering_model_test(wipe_needs_a_grace_period fails -DWIPE -DNO_GRACE)

set(model lists.pml)
lifering_model_test(lists holds)
lifering_model_test(newcomer_must_notify_its_watcher fails -DNO_WATCHER_NOTIFY)
lifering_model_test(ring_change_must_notify_the_target fails -DNO_TARGET_NOTIFY)
lifering_model_test(request_must_notify_other_requesters fails -DNO_REQUESTER_NOTIFY)
lifering_model_test(withdrawn_request_needs_a_list fails -DNO_LAST_LIST)
lifering_model_test(acquire_must_not_use_an_outdated_list fails -DOLD_LIST)
lifering_model_test(forward_must_go_up_the_preference_list fails -DPAST_US)
