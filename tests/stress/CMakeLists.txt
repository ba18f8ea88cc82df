# Threads against threads. Under ThreadSanitizer they are tests of the order of memory as well.

if(LIFERING_COMPAT)
  set(compat compat_stress.cpp)
  set(compat_floor compat)
endif()
lifering_test(stress
  SOURCES
    publication_stress.cpp
    ring_stress.cpp
    ${compat}
  FLOORS base ring ${compat_floor}
  LINKS Threads::Threads
  OPTIMIZED)
