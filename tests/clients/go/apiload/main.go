// This program loads a kube-apiserver with writes, consistent lists and watches of pods, events and
// a custom resource, until STOP_FILE exists. It never retries a call. It exits with an error after a
// failed call, a stale list, a wrong watch event, or a re-list by the server.
//
//	apiload URL CA_FILE STOP_FILE
//
// It reports its progress in lines of the form "KIND RESOURCE MILLISECONDS":
//
//	write   A sequence of updates has advanced. The number is the latency of the update.
//	round   An object was created, watched, listed and deleted. The number is the watch's delay.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	. "clients/script"
)

const (
	idleObjects    = 100
	updateInterval = 10 * time.Millisecond
	timeout        = 2 * time.Minute

	definition = `{"metadata": {"name": "widgets.example.com"}, "spec": {
		"group": "example.com", "scope": "Cluster", "names": {"plural": "widgets", "kind": "Widget"},
		"versions": [{"name": "v1", "served": true, "storage": true,
			"schema": {"openAPIV3Schema": {"type": "object"}}}]}}`
)

var (
	client http.Client

	// The server hides these failures from its clients.
	failureMetrics = regexp.MustCompile(`(?m)^(apiserver_watch_cache_initializations_total|` +
		`apiserver_terminated_watchers_total|etcd_request_errors_total|` +
		`apiserver_watch_cache_consistent_read_total.*(fallback="true"|success="false")).*$`)
	// Without these metrics, the check above would prove nothing.
	requiredMetrics = []string{
		`apiserver_watch_cache_initializations_total.*"pods"`,
		`apiserver_watch_cache_consistent_read_total.*"pods".*success="true"`,
		`apiserver_watch_cache_consistent_read_total.*"widgets".*success="true"`}
)

func send(method, path, body string) (io.ReadCloser, error) {
	request := Must(http.NewRequest(method, Endpoint()+path, strings.NewReader(body)))
	request.Header.Set("Authorization", "Bearer token")
	if method == "PATCH" {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, response.Status, read(response.Body))
	}
	return response.Body, nil
}

func read(body io.ReadCloser) []byte {
	defer body.Close()
	return Must(io.ReadAll(body))
}

func awaitPath(path string) {
	for start := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		if body, err := send("GET", path, ""); err == nil || time.Since(start) > timeout {
			read(Must(body, err))
			return
		}
	}
}

// object is a single object, a list or a status.
type object struct {
	Metadata struct{ Name, ResourceVersion string }
	Items    []object
	Message  string
}

func (o object) version() int { return Must(strconv.Atoi(o.Metadata.ResourceVersion)) }

func call(method, path, body string) (result object) {
	Expect(json.Unmarshal(read(Must(send(method, path, body))), &result), nil)
	return
}

type event struct {
	Type   string
	Object object
}

type resource struct {
	name, path, fields string
	events             map[string]chan event // By object name.
}

func (r *resource) create(name string) object {
	return call("POST", r.path,
		fmt.Sprintf(`{"metadata": {"name": %q, "labels": {"name": %[1]q}}, %s}`, name, r.fields))
}

func (r *resource) list(name string) object {
	return call("GET", r.path+"?labelSelector=name%3D"+name, "")
}

// watch distributes the events of a single watch, which must never end.
func (r *resource) watch(version int) {
	path := fmt.Sprint(r.path, "?watch=true&resourceVersion=", version)
	for decoder := json.NewDecoder(Must(send("GET", path, ""))); ; {
		var e event
		err := decoder.Decode(&e)
		events := r.events[e.Object.Metadata.Name]
		if err != nil || events == nil || e.Object.version() <= version {
			log.Panicf("%s: unexpected event after version %d: %v, %v", r.name, version, e, err)
		}
		version = e.Object.version()
		events <- e
	}
}

func (r *resource) nextEvent(name string) event {
	select {
	case e := <-r.events[name]:
		return e
	case <-time.After(timeout):
		panic(fmt.Sprintf("%s: missed an event of %s", r.name, name))
	}
}

func isStopped() bool {
	_, err := os.Stat(os.Args[3])
	return err == nil
}

// runUpdates waits for nothing but its writes, so their latency shows any pause.
func (r *resource) runUpdates(name string) {
	expected := []event{{"ADDED", r.create(name)}}
	for count := 0; !isStopped(); count++ {
		start := time.Now()
		patch := fmt.Sprintf(`{"metadata": {"annotations": {"count": "%d"}}}`, count)
		expected = append(expected, event{"MODIFIED", call("PATCH", r.path+"/"+name, patch)})
		fmt.Println("write", r.name, time.Since(start).Milliseconds())
		for ; len(r.events[name]) > 0; expected = expected[1:] {
			Expect(r.nextEvent(name), expected[0])
		}
		time.Sleep(updateInterval)
	}
	for _, e := range expected {
		Expect(r.nextEvent(name), e)
	}
}

// runRounds lists before it reads the watch, so that a list from a lagging cache would be stale.
func (r *resource) runRounds(name string) {
	for !isStopped() {
		created := r.create(name)
		Expect(r.list(name).Items, []object{created})
		Expect(r.nextEvent(name), event{"ADDED", created})

		call("DELETE", r.path+"/"+name, "")
		start := time.Now()
		e := r.nextEvent(name)
		if e.Type == "MODIFIED" && r.name == "pods" { // A pod first gets a deletion timestamp.
			e = r.nextEvent(name)
		}
		delay := time.Since(start)
		Expect(e.Type, "DELETED")
		Expect(r.list(name).Items, []object{})
		fmt.Println("round", r.name, delay.Milliseconds())
		time.Sleep(5 * updateInterval)
	}
}

func readMetrics() string { return string(read(Must(send("GET", "/metrics", "")))) }

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(Must(os.ReadFile(CAFile())))
	client.Transport = &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	awaitPath("/readyz")
	call("POST", "/api/v1/namespaces", `{"metadata": {"name": "load"}}`)
	call("POST", "/api/v1/namespaces/load/serviceaccounts", `{"metadata": {"name": "default"}}`)
	call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
	resources := []*resource{
		{name: "pods", path: "/api/v1/namespaces/load/pods",
			fields: `"spec": {"containers": [{"name": "app", "image": "app"}]}`},
		{name: "events", path: "/api/v1/namespaces/load/events",
			fields: `"involvedObject": {"kind": "Pod", "namespace": "load", "name": "app"}`},
		{name: "widgets", path: "/apis/example.com/v1/widgets",
			fields: `"apiVersion": "example.com/v1", "kind": "Widget"`}}
	for _, r := range resources {
		awaitPath(r.path)
		for number := range idleObjects {
			r.create(fmt.Sprint("idle-", number))
		}
	}
	failures := failureMetrics.FindAllString(readMetrics(), -1)

	var writers sync.WaitGroup
	for _, r := range resources {
		r.events = map[string]chan event{}
		for _, name := range []string{"updated", "first", "second"} {
			r.events[name] = make(chan event, 10_000)
		}
		go r.watch(r.list("updated").version())
		writers.Go(func() { r.runUpdates("updated") })
		writers.Go(func() { r.runRounds("first") })
		writers.Go(func() { r.runRounds("second") })
	}
	writers.Wait()

	for _, r := range resources {
		Expect(len(call("GET", r.path, "").Items), idleObjects+1)
	}
	metrics := readMetrics()
	Expect(failureMetrics.FindAllString(metrics, -1), failures)
	for _, pattern := range requiredMetrics {
		if !regexp.MustCompile(pattern).MatchString(metrics) {
			log.Panic("no metric matches ", pattern)
		}
	}
}
