# lifering::balancer, which moves tenants by their load: a library of its own on top of lifering::lifering.

# The state machine, which needs no socket and no thread. The simulator links only this layer.
lifering_messages(messages balancer balancer)
lifering_layer(balancer_machine
  SOURCES cluster_load.cpp evacuation.cpp machine.cpp messages.cpp move_cost_estimator.cpp offer_maker.cpp
    own_segments.cpp ${messages}
  LINKS lifering::protobuf)

lifering_layer(balancer SOURCES balancer.cpp LINKS lifering)

lifering_companion(balancer LINKS lifering::protobuf)
target_sources(lifering-balancer PRIVATE $<TARGET_OBJECTS:lifering_balancer_machine>)
