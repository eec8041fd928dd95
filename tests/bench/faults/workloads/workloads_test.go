package main

import (
	"os"
	"regexp"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestFloodsCoverTheMethodTable(t *testing.T) {
	table := string(must(os.ReadFile("../../../../common/etcd/methods.cc")))
	uncovered := map[string]bool{}
	for _, match := range regexp.MustCompile(`"/([\w.]+/\w+)"`).FindAllStringSubmatch(table, -1) {
		uncovered[match[1]] = true
	}
	for _, f := range floods() {
		if _, known := uncovered[f.method]; !known {
			t.Errorf("%s is not in the method table", f.method)
		}
		uncovered[f.method] = false
	}
	for method, missing := range uncovered {
		if missing {
			t.Errorf("%s has no flood in attacks.go", method)
		}
	}
}

func TestSeedDeterminesWorkload(t *testing.T) {
	for seed := range uint64(1000) {
		if a, b := drawWorkload(seed), drawWorkload(seed); a.description != b.description {
			t.Errorf("seed %d: %s, then %s", seed, a.description, b.description)
		}
	}
}

func TestVerifyAcceptsOnlyExactContents(t *testing.T) {
	d := dataset{"/", 2, 16}
	kv := func(i, pass int) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte(d.key(i)), Value: []byte(d.value(i, pass))}
	}
	for name, kvs := range map[string][]*mvccpb.KeyValue{
		"exact":     {kv(0, 1), kv(1, 1)},
		"short":     {kv(0, 1)},
		"reordered": {kv(1, 1), kv(0, 1)},
		"stale":     {kv(0, 1), kv(1, 0)},
	} {
		if err := try(func() { d.verify(kvs, 1) }); (err == nil) != (name == "exact") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
