// Starts clients that others wrote, and the small programs of this folder that stand on them.
//
// Those for etcd's API take the arguments ENDPOINT AUTHORITY [ENOUGH]: a URL, and a file of
// certificates to trust, which is empty for http://. With ENOUGH nodes may fail meanwhile: the
// program repeats its recipes, and prints "round done" after each round, until that file exists.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_CLIENTS_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_CLIENTS_H_

#include <string>
#include <vector>

namespace synod::clients {

// A program and its arguments.
using Argv = std::vector<std::string>;

Argv operator+(Argv argv, const Argv& more);

// What install.sh has brought for a toolchain ("go", "java", ...); empty when that is missing
// on this machine.
std::string InstallDir(const std::string& toolchain);

// How programs of this folder are started.
std::string Script(const std::string& name);
Argv JavaProgram(const std::string& name);
Argv NodeProgram(const std::string& name);
Argv PythonProgram(const std::string& name);

// Runs a client to its end. The test fails, and shows what the client printed, unless it succeeds.
// Returns its standard output.
std::string ExpectSuccess(const Argv& argv);

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_CLIENTS_H_
