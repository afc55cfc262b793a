<?php
// The scenarios and the loop of commands that the two PHP applications share.
const ATTEMPTS = 5;

abstract class Application {
    abstract function open();
    abstract function insert(int $key, int $item);
    abstract function insertDuplicate();
    abstract function transaction(callable $work);
    abstract function subtransaction(callable $work);
    abstract function repeatedTransaction(callable $work);

    function autocommit(int $key) {
        $this->insert($key, 1);
        return [1];
    }

    function plain(int $key) {
        $this->transaction(function () use ($key) {
            $this->insert($key, 1);
            $this->insert($key, 2);
        });
        return [1, 2];
    }

    private function nestedWork(int $key) {
        $this->insert($key, 1);
        $this->subtransaction(fn() => $this->insert($key, 2));
        $this->insert($key, 3);
    }

    function nested(int $key) {
        $this->transaction(fn() => $this->nestedWork($key));
        return [1, 2, 3];
    }

    function retry(int $key) {
        $this->repeatedTransaction(fn() => $this->nestedWork($key));
        return [1, 2, 3];
    }

    private function catching(int $key, callable $innerWork, bool $catchesAll) {
        $items = [1];
        $this->transaction(function () use ($key, $innerWork, $catchesAll, &$items) {
            $this->insert($key, 1);
            try {
                $this->subtransaction($innerWork);
                $items[] = 2;
            } catch (Exception $error) {
                if (!$catchesAll && $error->getCode() !== "23505") throw $error;
            }
        });
        return $items;
    }

    function duplicate(int $key) {
        return $this->catching($key, $this->insertDuplicate(...), catchesAll: false);
    }

    function catchAll(int $key) {
        return $this->catching($key, fn() => $this->insert($key, 2), catchesAll: true);
    }

    function catchAllDuplicate(int $key) {
        return $this->catching($key, $this->insertDuplicate(...), catchesAll: true);
    }

    function serve() {
        while ($line = fgets(STDIN)) {
            [$command, $key] = explode(" ", trim($line));
            // The names of methods ignore case.
            $method = str_replace("_", "", $command);
            try {
                $report = "returned " . implode(" ", $this->$method((int) $key) ?? []);
            } catch (Exception $error) {
                $report = "raised " . ($error->getCode() ?: "-") . " " . strtok($error->getMessage(), "\n");
            }
            // The trace of an exception can keep statements alive, and their DEALLOCATE belongs to this command.
            unset($error);
            echo "$report\n";
        }
    }
}
