# SPDX-License-Identifier: Apache-2.0
# kiln's library for add_subdirectory and FetchContent:
#
#   FetchContent_Declare(kiln GIT_REPOSITORY <url> GIT_TAG <commit>)
#   FetchContent_MakeAvailable(kiln)
#   target_link_libraries(program PRIVATE kiln::kiln)     # or kiln::kiln_static
#
# The targets are those of find_package(kiln).  The lists of sources and libraries are read from
# the Makefile, which also builds the commands and the tests.
cmake_minimum_required(VERSION 4.4)

find_program(KILN_MAKE NAMES gmake make)
if(NOT KILN_MAKE)
    message(FATAL_ERROR "kiln needs GNU make to read its list of sources")
endif()

# Set kiln_<NAME> to the words of the Makefile's variable NAME.
function(kiln_read name)
    execute_process(
        COMMAND "${CMAKE_COMMAND}" -E env --unset=MAKEFLAGS --unset=BUILD
                "${KILN_MAKE}" -s --no-print-directory "print-${name}"
        WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}"
        OUTPUT_VARIABLE words OUTPUT_STRIP_TRAILING_WHITESPACE RESULT_VARIABLE status)
    if(NOT status EQUAL 0)
        message(FATAL_ERROR "kiln: `make print-${name}` failed")
    endif()
    separate_arguments(words UNIX_COMMAND "${words}")
    set(kiln_${name} "${words}" PARENT_SCOPE)
endfunction()
foreach(name VERSION LIB_SRC SQL_SRC SQL_LIBS LIBS LIB_LINK CPPFLAGS_ALL OPT DEPS_PRODUCT)
    kiln_read(${name})
endforeach()

project(kiln VERSION ${kiln_VERSION} LANGUAGES C)
if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_COMPILER_VERSION VERSION_LESS 16
   OR CMAKE_C_COMPILER_ID STREQUAL "Clang" AND CMAKE_C_COMPILER_VERSION VERSION_LESS 22)
    message(FATAL_ERROR "kiln needs GCC 16 or clang 22, or later, "
                        "but ${CMAKE_C_COMPILER} is version ${CMAKE_C_COMPILER_VERSION}")
endif()

# Configure again when the Makefile changes, or a folder of the library gains or loses a file.
set(kiln_folders ${kiln_LIB_SRC} ${kiln_SQL_SRC})
list(TRANSFORM kiln_folders REPLACE "/[^/]*$" "")
list(REMOVE_DUPLICATES kiln_folders)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
    mk/flags.mk mk/sources.mk ${kiln_folders})

include(CheckLibraryExists)
foreach(flag IN LISTS kiln_LIBS)
    if(flag MATCHES "^-l(.+)")
        set(name "${CMAKE_MATCH_1}")
        string(MAKE_C_IDENTIFIER "KILN_HAVE_${name}" found)
        check_library_exists(${name} getpid "" ${found})
        if(NOT ${found})
            unset(${found} CACHE)
            list(JOIN kiln_DEPS_PRODUCT " " packages)
            message(FATAL_ERROR "kiln needs the development files of lib${name}. "
                                "On Debian or Ubuntu, run: sudo apt-get install ${packages}")
        endif()
    endif()
endforeach()

add_library(kiln_objects OBJECT EXCLUDE_FROM_ALL ${kiln_LIB_SRC})
set_target_properties(kiln_objects PROPERTIES
    C_STANDARD 23 C_STANDARD_REQUIRED ON C_EXTENSIONS OFF C_VISIBILITY_PRESET hidden
    POSITION_INDEPENDENT_CODE ON UNITY_BUILD OFF INTERPROCEDURAL_OPTIMIZATION OFF)
target_include_directories(kiln_objects BEFORE PRIVATE . include)
list(FILTER kiln_CPPFLAGS_ALL EXCLUDE REGEX "^-I[^/]")
# Without a build type CMake does not optimize, so the Makefile's OPT applies.
target_compile_options(kiln_objects PRIVATE -pthread ${kiln_CPPFLAGS_ALL} "$<$<CONFIG:>:${kiln_OPT}>"
    "$<$<C_COMPILER_ID:GNU>:-fzero-init-padding-bits=all>")

add_library(kiln_shared SHARED $<TARGET_OBJECTS:kiln_objects>)
set_target_properties(kiln_shared PROPERTIES
    OUTPUT_NAME kiln VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR})
target_link_options(kiln_shared PRIVATE
    "-Wl,--version-script=${PROJECT_SOURCE_DIR}/packaging/kiln.map" ${kiln_LIB_LINK})
target_link_libraries(kiln_shared PRIVATE ${kiln_LIBS})

# The archive holds one object whose internal symbols are local, so that none collides with a
# symbol of the program.
set(kiln_object "${PROJECT_BINARY_DIR}/kiln${CMAKE_C_OUTPUT_EXTENSION}")
add_custom_command(OUTPUT "${kiln_object}"
    COMMAND "${CMAKE_LINKER}" -r -o "${kiln_object}" $<TARGET_OBJECTS:kiln_objects>
    COMMAND "${CMAKE_OBJCOPY}" --localize-hidden "${kiln_object}"
    DEPENDS kiln_objects $<TARGET_OBJECTS:kiln_objects>
    COMMAND_EXPAND_LISTS VERBATIM)
add_library(kiln_static STATIC "${kiln_object}")
set_target_properties(kiln_static PROPERTIES OUTPUT_NAME kiln LINKER_LANGUAGE C)
target_link_libraries(kiln_static INTERFACE ${kiln_LIBS})

foreach(target kiln_shared kiln_static)
    target_include_directories(${target} INTERFACE "${PROJECT_SOURCE_DIR}/include")
endforeach()
add_library(kiln::kiln ALIAS kiln_shared)
add_library(kiln::kiln_static ALIAS kiln_static)

# SQL is compiled, and SQLite is needed, only if a program links one of these two.
add_library(kiln_sql_objects OBJECT EXCLUDE_FROM_ALL ${kiln_SQL_SRC})
foreach(property C_STANDARD C_STANDARD_REQUIRED C_EXTENSIONS C_VISIBILITY_PRESET
                 POSITION_INDEPENDENT_CODE UNITY_BUILD
                 INTERPROCEDURAL_OPTIMIZATION INCLUDE_DIRECTORIES COMPILE_OPTIONS)
    get_target_property(value kiln_objects ${property})
    set_target_properties(kiln_sql_objects PROPERTIES ${property} "${value}")
endforeach()
set(kiln_sql_object "${PROJECT_BINARY_DIR}/kiln-sql${CMAKE_C_OUTPUT_EXTENSION}")
add_custom_command(OUTPUT "${kiln_sql_object}"
    COMMAND "${CMAKE_LINKER}" -r -o "${kiln_sql_object}" $<TARGET_OBJECTS:kiln_sql_objects>
    COMMAND "${CMAKE_OBJCOPY}" --localize-hidden "${kiln_sql_object}"
    DEPENDS kiln_sql_objects $<TARGET_OBJECTS:kiln_sql_objects>
    COMMAND_EXPAND_LISTS VERBATIM)
add_library(kiln_sql_archive STATIC EXCLUDE_FROM_ALL "${kiln_sql_object}")
set_target_properties(kiln_sql_archive PROPERTIES OUTPUT_NAME kiln-sql LINKER_LANGUAGE C)
add_library(kiln_sql INTERFACE)
target_link_libraries(kiln_sql INTERFACE kiln_sql_archive kiln_shared ${kiln_SQL_LIBS} m)
add_library(kiln_sql_static INTERFACE)
target_link_libraries(kiln_sql_static INTERFACE kiln_sql_archive kiln_static ${kiln_SQL_LIBS})
add_library(kiln::sql ALIAS kiln_sql)
add_library(kiln::sql_static ALIAS kiln_sql_static)

option(KILN_INSTALL "Install libkiln.so and its licence with the enclosing project" ON)
if(KILN_INSTALL)
    include(GNUInstallDirs)
    install(TARGETS kiln_shared LIBRARY DESTINATION "${CMAKE_INSTALL_LIBDIR}" NAMELINK_SKIP)
    install(FILES LICENSE DESTINATION "${CMAKE_INSTALL_DATAROOTDIR}/doc/kiln")
endif()
