# What all tests share: Catch2 in the version at hand, and its main compiled once.

add_library(lifering_test_support STATIC catch_main.cpp trace.cpp)
target_include_directories(lifering_test_support PUBLIC ${PROJECT_SOURCE_DIR}/tests)
target_link_libraries(lifering_test_support PUBLIC Catch2::Catch2 lifering::asio)
target_compile_features(lifering_test_support PUBLIC cxx_std_20)
# Most of Catch2 version 2 is in this one file, and its speed doesn't matter.
target_compile_options(lifering_test_support PRIVATE -O0)
