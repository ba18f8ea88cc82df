# The publication protocol of lib/ring and the lease rules of lib/ownership, checked exhaustively by spin. Each holds as a
# whole, and fails with any part taken out.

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
lifering_model_test(publication_thrice holds -DPUBLICATIONS=3 -DTAKES=1)
lifering_model_test(publication_without_membarrier holds -DFULL_FENCE)
lifering_model_test(needs_reader_fence fails -DNO_READER_FENCE)
lifering_model_test(needs_writer_fence fails -DNO_WRITER_FENCE)
lifering_model_test(needs_membarrier fails -DNO_MEMBARRIER)
lifering_model_test(needs_second_look fails -DNO_REREAD)
lifering_model_test(needs_scan fails -DNO_SCAN)
lifering_model_test(needs_release fails -DNO_RELEASE)
lifering_model_test(needs_full_reader_fence fails -DFULL_FENCE -DNO_READER_FENCE)
lifering_model_test(needs_full_writer_fence fails -DFULL_FENCE -DNO_WRITER_FENCE)

set(model leases.pml)
lifering_model_test(leases holds)
lifering_model_test(leases_with_a_wipe holds -DWIPE)
lifering_model_test(lease_runs_from_the_sending fails -DFROM_ANSWER)
lifering_model_test(write_must_cover_the_lease fails -DSHORTER_WRITE)
lifering_model_test(take_needs_an_answer fails -DUNSURE_TAKE)
lifering_model_test(take_needs_a_later_list fails -DLIST_FIRST)
lifering_model_test(take_needs_a_new_epoch fails -DOLD_EPOCH)
lifering_model_test(revocation_needs_the_others_lease fails -DOWN_LEASE)
lifering_model_test(revocation_needs_the_version fails -DBLIND_ERASE)
lifering_model_test(wipe_needs_a_hold_off fails -DWIPE -DNO_HOLD_OFF)

set(model lists.pml)
lifering_model_test(lists holds)
lifering_model_test(newcomer_must_hint_at_its_watcher fails -DNO_WATCHER_HINT)
lifering_model_test(change_needs_a_hint_at_the_target fails -DNO_TARGET_HINT)
lifering_model_test(claim_needs_a_hint_at_the_giver fails -DNO_GIVER_HINT)
lifering_model_test(drop_needs_a_list fails -DNO_LAST_LIST)
lifering_model_test(take_must_not_use_an_outdated_list fails -DOLD_LIST)
lifering_model_test(forward_must_go_up_the_preference_list fails -DPAST_US)
