# Gives our copy of Asio private symbol names, so that a program may use any other version with any settings. Otherwise both
# copies would define the same symbols, of which the linker would keep one for all.
#
# This reaches whatever can include our internal headers: the layers, and the tests and the program that link them.

# Asio's namespace, and what Asio 1.18 to 1.40 declare outside of it or as extern "C".
foreach(name
    asio asio_detail_posix_thread_function asio_signal_handler
    asio_handler_alloc_helpers asio_handler_cont_helpers asio_handler_invoke_helpers
    asio_prefer_fn asio_query_fn asio_require_concept_fn asio_require_fn
    asio_execution_bulk_execute_fn asio_execution_connect_fn asio_execution_execute_fn asio_execution_schedule_fn
    asio_execution_set_done_fn asio_execution_set_error_fn asio_execution_set_value_fn asio_execution_start_fn
    asio_execution_submit_fn)
  target_compile_definitions(lifering_usage INTERFACE ${name}=lifering_${name})
endforeach()

# The first of these overrides a parent project's ASIO_SEPARATE_COMPILATION. With the second, a shared library hides Asio.
target_compile_definitions(lifering_usage INTERFACE ASIO_HEADER_ONLY ASIO_DISABLE_VISIBILITY)
target_link_libraries(lifering_usage INTERFACE lifering::asio)
