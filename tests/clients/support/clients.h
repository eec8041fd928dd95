// Helpers for running third-party clients and the test programs in tests/clients.
//
// Each program that tests the etcd API takes the arguments ENDPOINT CA_FILE [STOP_FILE]. ENDPOINT
// is a URL. CA_FILE is the path of the trusted CA certificates, or an empty string for an http://
// endpoint. STOP_FILE is passed only if the test injects faults. In that case, the program repeats
// its workload (locks, elections, watches and so on) until that file exists, and prints "round
// done" after each round.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_CLIENTS_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_CLIENTS_H_

#include <string>
#include <vector>

namespace synod::clients {

// A program and its arguments.
using Argv = std::vector<std::string>;

Argv operator+(Argv argv, const Argv& more);

// Returns the directory that install.sh created for a toolchain ("go", "java", ...), or an empty
// string if the toolchain is not installed.
std::string InstallDir(const std::string& toolchain);

// These functions return the path or command line of a program in tests/clients.
std::string Script(const std::string& name);
Argv JavaProgram(const std::string& name);
Argv NodeProgram(const std::string& name);
Argv PythonProgram(const std::string& name);

// Runs a client to completion and returns its standard output. If the client exits with an error,
// fails the test and prints the client's output.
std::string ExpectSuccess(const Argv& argv);

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_CLIENTS_H_
