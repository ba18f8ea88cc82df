# Tests with concurrent readers and writers. Under ThreadSanitizer they also check the memory ordering.

if(LIFERING_COMPAT)
  set(compat compat_stress.cpp)
  set(compat_layer compat)
endif()
lifering_test(stress
  SOURCES
    publication_stress.cpp
    ring_stress.cpp
    ${compat}
  LAYERS base ring ${compat_layer}
  LINKS Threads::Threads
  LABELS unit long
  OPTIMIZED)
