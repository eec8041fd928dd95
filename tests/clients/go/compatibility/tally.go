package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	. "clients/script"

	"google.golang.org/protobuf/proto"
)

// tally counts requests by method, such as "Put", and by option, such as "Put prev_kv".
type tally map[string]struct{ Succeeded, Rejected int }

func (t tally) add(m method, request proto.Message, succeeded bool) {
	for _, row := range append(optionsUsedBy(request.ProtoReflect(), m.name()+" "), m.name()) {
		count := t[row]
		if succeeded {
			count.Succeeded++
		} else {
			count.Rejected++
		}
		t[row] = count
	}
}

func (t tally) print() { fmt.Println(string(Must(json.Marshal(t)))) }

func readTally(file string) (t tally) {
	Expect(json.Unmarshal(Must(os.ReadFile(file)), &t), nil)
	return
}

// printTable prints one Markdown table per service. Its arguments name tally files: comparison
// counts the requests that were sent to both Synod and etcd, and recordings has one file per
// client. It exits the program if the comparison with etcd never used one of the methods or
// options.
func printTable(comparison string, recordings []string) {
	compared, clients := readTally(comparison), map[string][]string{}
	for _, file := range recordings {
		for row := range readTally(file) {
			clients[row] = append(clients[row], filepath.Base(file))
		}
	}
	requireCompared := func(row string) {
		if _, found := compared[row]; !found {
			log.Fatalf("%s was never compared", row)
		}
	}
	for _, m := range methods {
		requireCompared(m.name())
		for _, option := range optionsOf(m.Input(), "") {
			requireCompared(m.name() + " " + option)
		}
		if m.Index() == 0 {
			fmt.Printf("\n### %s\n\n", m.Parent().Name())
			fmt.Println("| method | matching responses | matching errors | clients |\n|---|--:|--:|---|")
		}
		count := compared[m.name()]
		fmt.Printf("| %s | %d | %d | %s |\n", m.name(), count.Succeeded, count.Rejected,
			strings.Join(clients[m.name()], ", "))
	}
}
