# lifering::testing, the in-memory network: a separate library on top of lifering::lifering.

lifering_layer(testing SOURCES network.cpp USES base)
lifering_companion(testing)
