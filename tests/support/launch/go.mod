module launch

go 1.26.0
