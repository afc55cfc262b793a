<?php
// The application for plain PDO. PDO has no nested transactions, so the application makes savepoints.
require __DIR__ . "/scenarios.php";

class PdoApplication extends Application {
    private PDO $pdo;

    function open() {
        $this->pdo = new PDO("pgsql:sslmode=disable");
    }

    // The statement's destructor sends DEALLOCATE when this function returns, and ignores the answer.
    function insert(int $key, int $item) {
        $this->pdo->prepare("INSERT INTO entries (key, item) VALUES (?, ?)")->execute([$key, $item]);
    }

    function insertDuplicate() {
        $this->pdo->prepare("INSERT INTO entries (id) VALUES (?)")->execute([0]);
    }

    function transaction(callable $work) {
        $this->pdo->beginTransaction();
        try {
            $work();
            $this->pdo->commit() or throw new RuntimeException("commit() has returned false");
        } catch (Exception $error) {
            if ($this->pdo->inTransaction()) $this->pdo->rollBack();
            throw $error;
        }
    }

    function subtransaction(callable $work) {
        $this->pdo->exec("SAVEPOINT inner_work");
        try {
            $work();
            $this->pdo->exec("RELEASE SAVEPOINT inner_work");
        } catch (Exception $error) {
            $this->pdo->exec("ROLLBACK TO SAVEPOINT inner_work");
            throw $error;
        }
    }

    function repeatedTransaction(callable $work) {
        for ($attempt = 1; ; $attempt++) {
            try {
                return $this->transaction($work);
            } catch (PDOException $error) {
                if ($error->getCode() !== "40001" || $attempt == ATTEMPTS) throw $error;
            }
        }
    }

    function implicitBatch(int $key) {
        $this->pdo->exec("INSERT INTO entries (key, item) VALUES ($key, 1); INSERT INTO entries (key, item) VALUES ($key, 2)");
        return [1, 2];
    }
}

(new PdoApplication())->serve();
