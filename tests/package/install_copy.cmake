# Installs a build tree and moves the installed copy to <scratch>/prefix, so that each consumer tests relocation too. With
# options, the release preset is built with them in that tree before.
#
#   cmake -D SOURCE=<source tree> -D BUILD=<build tree> -D SCRATCH=<directory> [-D OPTIONS=<cmake arguments>]
#     -P install_copy.cmake
cmake_minimum_required(VERSION 4.4)

file(REMOVE_RECURSE ${SCRATCH})
if(OPTIONS)
  execute_process(COMMAND_ERROR_IS_FATAL ANY
    COMMAND ${CMAKE_COMMAND} -S ${SOURCE} -B ${BUILD} --preset release ${OPTIONS})
  execute_process(COMMAND_ERROR_IS_FATAL ANY
    COMMAND ${CMAKE_COMMAND} --build ${BUILD})
endif()
execute_process(COMMAND_ERROR_IS_FATAL ANY
  COMMAND ${CMAKE_COMMAND} --install ${BUILD} --prefix ${SCRATCH}/installed)
file(RENAME ${SCRATCH}/installed ${SCRATCH}/prefix)
