# lifering::balancer, which moves tenants by their load: a library of its own on top of lifering::lifering.

# The decisions, which need no socket and no thread. The simulator links this alone.
lifering_layer(balancer_machine SOURCES machine.cpp)

lifering_layer(balancer SOURCES balancer.cpp LINKS lifering)

lifering_companion(balancer)
target_sources(lifering-balancer PRIVATE $<TARGET_OBJECTS:lifering_balancer_machine>)
