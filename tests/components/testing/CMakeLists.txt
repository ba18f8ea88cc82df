# lifering::testing, the in-memory network.

lifering_test(testing SOURCES network_test.cpp LINKS lifering::testing lifering_usage WAITS)
